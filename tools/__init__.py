"""Programs for developers, which make pages of the manual from the code."""
