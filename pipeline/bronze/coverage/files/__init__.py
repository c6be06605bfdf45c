"""Says which segments and bytes of one log a copy holds."""
