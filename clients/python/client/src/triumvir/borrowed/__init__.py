"""Branches on a connection that its owner only lends to one block, as Django does."""
