"""Wrong clocks for the third law. A clock takes the true time and the leader epoch, and returns a timestamp."""

SIZES_MS = (400, 3_000, 5_000, 60_000, 600_000, 3_600_000)
KINDS = ("offset", "step", "step and back", "new leader")


def make_clock(rng, from_ms, until_ms, *, period_ms=None):
    """Returns a clock that is wrong in one of the `KINDS`. With a period, it is often wrong by a few whole periods."""

    def choose_error_ms():
        if period_ms and rng.random() < 0.6:
            return rng.choice([-5, -2, -1, 1, 2, 5]) * period_ms
        return rng.choice([-1, 1]) * round(rng.choice(SIZES_MS) * rng.uniform(0.2, 1))

    kind = rng.choice(KINDS)
    if kind == "new leader":
        errors_ms = [rng.choice([0, choose_error_ms()]) for _ in range(5)]
        return lambda ms, leader_epoch: ms + errors_ms[leader_epoch % len(errors_ms)]
    error_ms = choose_error_ms()
    if kind == "offset":
        return lambda ms, _: ms + error_ms
    step_ms = rng.uniform(from_ms, until_ms)
    back_ms = rng.uniform(step_ms, until_ms) if kind == "step and back" else float("inf")
    return lambda ms, _: ms + error_ms * (step_ms < ms <= back_ms)


def right_clock(ms, _leader_epoch):
    return ms
