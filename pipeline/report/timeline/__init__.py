"""The timeline of a finding: the rows near it, its events and its plot."""
