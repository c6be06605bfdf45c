"""Merges finished runs into Delta tables of the user, which several clusters share."""
