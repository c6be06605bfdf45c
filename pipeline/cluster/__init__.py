"""The one door to a running cluster. Nothing here changes the cluster."""
