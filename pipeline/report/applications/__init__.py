"""The view of each application, which the page, `show`, notebooks and `metrics.prom` share."""
