"""A plain model of a mirror, which remembers the original of each copy. Logs are words, as in `clusters.py`."""

import random
from collections import Counter
from itertools import count

DISTINCT, RETRIED, NEIGHBOURS, FEW_VALUES = CONTENTS = range(4)
"""All records differ; aborted ones are sent again; some equal their neighbour; or there are only three values."""


class Case:
    """`origins` has the source offset of each target offset, or None for what the mirror did not commit."""

    def __init__(
        self, seed, *, is_source_older=False, is_compacted=None, may_have_other_writer=True
    ):
        self.random = random.Random(seed)
        self.topic = f"case{seed}"
        self.contents = self.random.choice([DISTINCT, *CONTENTS])
        self.is_compacted = self._happens(0.25) if is_compacted is None else is_compacted
        self._may_have_other_writer = may_have_other_writer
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
        self.has_other_writer &= self._may_have_other_writer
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


class EventfulCase(Case):
    """A partition with the events of a migration, and one group.

    Attributes:
        is_reversed: The group reads the copies, and moves to the originals.
        offset: What the group had committed when its cluster was read.
        processed: How far it has come since.
    """

    def __init__(self, seed, *, is_source_older, is_reversed, is_repartition, is_compacted):
        super().__init__(
            seed,
            is_source_older=is_source_older and not is_reversed,
            is_compacted=is_compacted,
            may_have_other_writer=not is_repartition,
        )
        self.is_reversed = is_reversed
        self.keeps_timestamps = self._happens(0.5)
        self.header = "+origin:east" if self._happens(0.2) else ""
        self.moved_from = len(self.target)
        if not (is_reversed or is_repartition) and self._happens(0.3):  # The producers move first.
            for _ in range(self.random.randint(1, 5)):
                self._append(f"moved{next(self._numbers)}=new", None)
        end = len(self.target if is_reversed else self.source)
        self.offset = self.processed = self.random.choice([end, self.random.randint(0, end)])
        if is_source_older and not is_reversed:
            self.processed = self.random.randint(self.offset, len(self.words))
        if is_repartition:  # Streams purges what it has processed, and nothing purges the target.
            self.source_start = self.random.choice(
                [self.offset, self.random.randint(0, self.offset)]
            )
        elif self._happens(0.1):
            self.source_start = len(self.source)
        elif self._happens(0.1):
            self.target_start = len(self.target)

    def format_logs(self):
        """Returns the texts of the originals and of the copies."""

        def stamp(word, time, header=""):
            return word if word == "." else f"{word}@{time}{header}"

        originals = [stamp(word, 10 * offset) for offset, word in enumerate(self.source)]
        copies = [
            stamp(
                word,
                10 * origin if self.keeps_timestamps and origin is not None else 10 * offset + 5,
                self.header,
            )
            for offset, (word, origin) in enumerate(zip(self.target, self.origins))
        ]
        originals.insert(self.source_start, "|")
        copies.insert(self.target_start, "|")
        return " ".join(originals), " ".join(copies)

    def fail_over(self, offset):
        """Consumes from an offset of the file, with auto.offset.reset=latest. Returns skips and repeats."""
        log, start = (
            (self.source, self.source_start)
            if self.is_reversed
            else (self.target, self.target_start)
        )
        if offset is None or offset < start:
            offset = len(log)
        return self._fail_back(offset) if self.is_reversed else self._fail_forward(offset)

    def _fail_forward(self, offset):
        """A record may stand in for an identical one. Of a compacted topic, the group needs what the source has."""
        words = self.source + self.words[len(self.source) :]
        needed = Counter(
            words[at]
            for at in set(self.list_copied())
            if at >= self.processed and words[at][0] not in "-?."
        )
        needed.update(self.target[at] for at in self.consume(self.moved_from))
        if (
            not self.source_start and not self.is_compacted
        ):  # Otherwise they may look like copies of removed records.
            needed.update(
                self.target[at]
                for at in self.consume()
                if self.origins[at] is None and at < self.moved_from
            )
        received = [at for at in self.list_copied(offset) if self.words[at][0] not in "-?"]
        repeat_count = len(received) - len({at for at in received if at >= self.processed})
        return needed - Counter(self.target[at] for at in self.consume(offset)), repeat_count

    def _fail_back(self, offset):
        """The group needs the originals after the last one that it has processed."""
        processed = {at for at in self.origins[: self.processed] if at is not None}
        needed = Counter(
            self.source[at] for at in self.committed if at > max(processed, default=-1)
        )
        received = [at for at in self.committed if at >= offset]
        return needed - Counter(self.source[at] for at in received), len(
            processed.intersection(received)
        )

    def __repr__(self):
        return "\n".join(
            [
                *self.format_logs(),
                f"{self.origins=} {self.offset=} {self.processed=} {self.is_reversed=}",
            ]
        )


class Migration:
    """A group with one topic. It has no offset for a second partition, which an older copy of the source lacks."""

    def __init__(self, seed, *, is_source_older):
        chance = random.Random(-seed - 1000)
        kind = chance.choice(["plain", "plain", "reversed", "repartition"])
        self.group_id = f"app{seed}"
        self.is_repartition = kind == "repartition"
        self.is_source_older = is_source_older
        self.case = EventfulCase(
            seed,
            is_source_older=is_source_older,
            is_reversed=kind == "reversed",
            is_repartition=self.is_repartition,
            is_compacted=not self.is_repartition and chance.random() < 0.2,
        )
        name = f"{self.group_id}-{kind}"
        self.topic, self.target_topic = (
            (f"west.{name}", name) if kind == "reversed" else (name, f"east.{name}")
        )
        self.has_added_partition = kind == "plain" and chance.random() < 0.2

    def write(self, source, target):
        case = self.case
        texts = case.format_logs()
        source_text, target_text = reversed(texts) if case.is_reversed else texts
        source.write(self.topic, source_text, is_compacted=case.is_compacted)
        target.write(self.target_topic, target_text, is_compacted=case.is_compacted)
        source.commit(self.group_id, self.topic, case.offset)
        if self.has_added_partition:
            target.write(self.target_topic, "p=1 q=1", 1, is_compacted=case.is_compacted)
            if not self.is_source_older:
                source.write(self.topic, "p=1 q=1", 1, is_compacted=case.is_compacted)

    def __repr__(self):
        return f"{self.topic}\n{self.case!r}"
