"""Manage remote switches, which run no vswitchctl daemon, with one reconcile loop for each switch."""
