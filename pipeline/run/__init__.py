"""The steps around an audit: naming, selecting, concluding and judging again."""
