"""Shows a stored run on the screen, as a page and as metrics."""
