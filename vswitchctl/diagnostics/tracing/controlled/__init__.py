"""Trace a packet through the bridges whose flows come from the controller of a user."""
