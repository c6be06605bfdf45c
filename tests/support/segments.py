"""Reads a segment in memory with the product's scan."""

from pipeline.wire.batch import Batch, Damage
from pipeline.wire.recovery import merge_damage
from pipeline.wire.scan import scan

_NULLABLE = ("delete_horizon_ms", "control_type", "coordinator_epoch")


def scan_bytes(data, **options):
    """Returns the chunks and the damage."""
    return list(scan(lambda at, size: data[at : at + size], len(data), **options))


def read_segment(data, **options):
    """Returns each batch and each stretch of damage, in file order."""
    batches, damages = [], []
    for item in scan_bytes(data, **options):
        if isinstance(item, Damage):
            damages.append(item)
            continue
        assert data.startswith(item.data, item.data_position)
        columns = {name: array.tolist() for name, array in item.arrays._asdict().items()}
        for name in _NULLABLE:
            columns[name] = [None if value == -1 else value for value in columns[name]]
        batches += map(Batch, *columns.values())
        assert len(item.batch_bytes(-1)) == batches[-1].size_bytes
    return sorted(batches + merge_damage(damages), key=lambda item: item.position)


def read_and_split(data, **options):
    """Returns the batches, and (reason, position, size) of the damage. Checks that they cover each byte once."""
    batches, damages, end = [], [], 0
    for item in read_segment(data, **options):
        assert item.position == end
        end += item.size_bytes
        if isinstance(item, Batch):
            batches.append(item)
        else:
            damages.append((item.reason, item.position, item.size_bytes))
    assert end == len(data)
    return batches, damages
