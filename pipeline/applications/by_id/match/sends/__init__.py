"""Joins the sends of a producer with the records of its topics."""
