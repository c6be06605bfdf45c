"""What earlier runs have proven, and what this run shows about it. `pipeline.gold.lifecycle` combines the parts."""
