"""Turns the stored ranges and counts into findings with their advice."""
