"""Turns a pasted text into log events. `events.read_paste` does that, and all rules read its result."""
