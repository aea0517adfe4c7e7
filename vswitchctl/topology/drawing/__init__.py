"""Draws a topology with Graphviz or as text in a terminal."""
