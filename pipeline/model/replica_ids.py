"""The id of a replica, whose order decides which rows of bronze are stored together.

Its 64 bits are a sign, a hash of the partition, and a hash of the replica. So the replicas of a partition can be read
in a row. Of each partition, the replica that will probably be replayed has a positive id. The others are *further*
replicas: their ids are negative and their rows have files of their own, which most queries can skip. The sign is only
a guess that saves time, and no result depends on it.
"""

_SIGN = 1 << 63
_REPLICA_BITS = 40


def combine_hashes(partition_hash: int, replica_hash: int) -> int:
    """Returns the id of a replica that is not a further one."""
    return ((partition_hash << _REPLICA_BITS) + replica_hash % (1 << _REPLICA_BITS)) % _SIGN


def mark_further(replica_id: int) -> int:
    return drop_sign(replica_id) - _SIGN


def is_further(replica_id: int) -> bool:
    return replica_id < 0


def drop_sign(replica_id: int) -> int:
    """Returns the part of an id that stays the same from run to run."""
    return replica_id % _SIGN


def get_partition_hash(replica_id: int) -> int:
    """Returns the bits that all replicas of a partition share. Another partition rarely has the same."""
    return drop_sign(replica_id) >> _REPLICA_BITS
