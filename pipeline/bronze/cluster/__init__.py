"""The only package that talks to a running cluster. Nothing here changes the cluster."""
