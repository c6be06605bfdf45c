"""A plain model of a mirror, which remembers the original of each copy. Logs are words, as in `clusters.py`."""

import random
from itertools import count

DISTINCT, RETRIED, NEIGHBOURS, FEW_VALUES = CONTENTS = range(4)
"""All records differ; aborted ones are sent again; some equal their neighbour; or there are only three values."""


class Case:
    """`origins` has the source offset of each target offset, or None for what the mirror did not commit."""

    def __init__(self, seed, *, is_source_older=False):
        self.random = random.Random(seed)
        self.topic = f"case{seed}"
        self.contents = self.random.choice([DISTINCT, *CONTENTS])
        self.is_compacted = self._happens(0.25)
        self.source = []
        self.target = []
        self.origins = []
        self._numbers = count()
        self._produce()
        self._mirror()
        self.words = list(self.source)
        if is_source_older:
            del self.source[self.random.randint(len(self.source) // 2, len(self.source)) :]
        self.source_start = self._expire(self.source)
        self.target_start = self._expire(self.target)
        if self.is_compacted:
            self._clean(self.source)
            self._clean(self.target)
        self.groups = {
            f"group{number}": (
                self.random.randint(0, len(self.source)),
                self.random.randint(self.target_start, len(self.target)),
            )
            for number in range(3)
        }

    def _happens(self, chance):
        return self.random.random() < chance

    def _make_word(self):
        value = self.random.choice("xyz") if self.contents == FEW_VALUES else next(self._numbers)
        if not self.is_compacted:
            return str(value)
        is_tombstone = self.contents != DISTINCT and self._happens(0.1)
        return f"k{self.random.randrange(8)}={'' if is_tombstone else value}"

    def _produce(self):
        for _ in range(self.random.randint(4, 16)):
            words = [self._make_word() for _ in range(self.random.randint(1, 3))]
            if self.contents == NEIGHBOURS and self._happens(0.4):
                words += words[-1:] * self.random.randint(1, 4)
            if self._happens(0.2):
                self.source += [f"-{word}" for word in words]
                if self.contents == DISTINCT:
                    continue
            self.source += words
        if self._happens(0.2):
            self.source += [f"?{self._make_word()}", self._make_word()]

    def _mirror(self):
        self.reads_aborted = self._happens(0.4)
        self.restarts, self.loses, self.has_other_writer = map(self._happens, (0.4, 0.3, 0.1))
        end = len(self.source) - self.random.choice([0, 0, 1, 4])
        at = 0
        while at < end and (self.reads_aborted or self.source[at][0] != "?"):
            word = self.source[at]
            if self._happens(0.03):
                self._append("-" + word.lstrip("-?"), None)  # The mirror's own transaction aborts.
            if self.reads_aborted or word[0] != "-":
                self._append(word.lstrip("-?"), at)
            at += 1
            if self.restarts and self._happens(0.06):
                at = max(at - self.random.randint(1, 8), 0)
            elif self.loses and self._happens(0.06):
                at += self.random.randint(1, 3)
            if self.has_other_writer and self._happens(0.1):
                self._append(f"other={next(self._numbers)}", None)

    def _append(self, word, origin):
        self.target.append(word)
        self.origins.append(origin)

    def _expire(self, log):
        return self.random.randint(0, len(log) // 2) if self._happens(0.3) else 0

    def _clean(self, log):
        end = self.random.randint(0, max(len(log) - 2, 0))
        seen = set()
        for offset in reversed(range(end)):
            key = log[offset].partition("=")[0]
            if key in seen or key[0] == "-":
                log[offset] = "."
            seen.add(key)

    def write(self, source, target):
        for side, (cluster, words, start) in enumerate(
            [(source, self.source, self.source_start), (target, self.target, self.target_start)]
        ):
            text = " ".join([*words[:start], "|", *words[start:]])
            cluster.write(self.topic, text, is_compacted=self.is_compacted)
            for group_id, offsets in self.groups.items():
                cluster.commit(group_id, self.topic, offsets[side])

    @property
    def committed(self):
        """The offsets of the committed records that the source still has."""
        offsets = range(self.source_start, len(self.source))
        return [at for at in offsets if self.source[at][0] not in "-?."]

    @property
    def has_cleaned_aborts(self):
        """Whether the target has an aborted record that the source has cleaned. Its key then has a wrong value."""
        cleaned = {at for at, word in enumerate(self.source) if word == "."}
        return any(self.words[at][0] == "-" for at in cleaned.intersection(self.list_copied()))

    def consume(self, offset=0):
        """Returns the target offsets that a read_committed consumer gets."""
        offsets = range(max(offset, self.target_start), len(self.target))
        return [at for at in offsets if self.target[at][0] not in "-."]

    def list_copied(self, offset=0):
        """Returns the origins of what a consumer of the target gets."""
        return [self.origins[at] for at in self.consume(offset) if self.origins[at] is not None]

    def __repr__(self):
        return (
            f"{self.topic}: source from {self.source_start}: {' '.join(self.source)}\n"
            f"target from {self.target_start}: {' '.join(self.target)}\norigins: {self.origins}\n{self.groups}"
        )
