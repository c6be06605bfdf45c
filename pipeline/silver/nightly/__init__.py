"""The replays of an incremental audit. Each one continues from a state, and decides what the next run needs.

A run forgets only what is settled and ordinary. It forgets a transaction together with its markers, so the rules see
a history that is just as valid as the whole one.
"""
