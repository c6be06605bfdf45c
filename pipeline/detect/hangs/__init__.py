"""The rules and the advice for open and hanging transactions."""
