"""The steps around an audit: naming, selecting, publishing and judging again."""
