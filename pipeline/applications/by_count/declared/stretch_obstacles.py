"""Why a stretch cannot be counted."""

from enum import Enum


class StretchObstacle(Enum):
    """Each value continues the word "because"."""

    UNKNOWN_START = "no kept run shows where the group stood in {topics} before"
    WENT_BACK = "the group's offsets for {topics} went back"
    UNREAD_RECORDS = "the kept runs lack records of {topics}"
    LOOSE_OUTPUT = "the application also writes to {topics} in transactions without offsets"
    OTHER_WRITERS = "nothing shows which of the producers of {topics} worked for the group"
    UNFINISHED_OUTPUT = "the copy lacks a part or the outcome of what was written to {topics}"
    IN_FLIGHT = "the application was still writing to {topics} while the logs were copied"
    CLOCK_WENT_BACK = "the times in {topics} went back after a copy"
    PLAIN_MOVES = "the group's offsets for {topics} were moved outside transactions"


TopicObstacle = tuple[StretchObstacle, str]
