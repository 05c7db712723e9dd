"""The requests to a cluster, and the values in them. This layer knows no database driver."""
