"""Answers about transactional ids, producers and their transactions."""
