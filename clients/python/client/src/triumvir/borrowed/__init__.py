"""Branches on the connections that Django lends to a block."""
