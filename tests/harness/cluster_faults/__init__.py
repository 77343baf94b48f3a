"""A cluster under seeded faults and real clients, and a check of the history they leave (`scripts/dev/cluster-faults.sh`)."""
