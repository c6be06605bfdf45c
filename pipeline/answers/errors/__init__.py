"""The errors of clients and the symptoms that `explain` knows."""
