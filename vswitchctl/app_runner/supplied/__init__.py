"""The modules of `ryu.app` that os-ken lacks and that many apps need, written for Ryu's interface."""
