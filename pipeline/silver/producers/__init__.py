"""The replay of data partitions: sequences, epochs and markers."""
