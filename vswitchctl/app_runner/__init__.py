"""Run the apps of Ryu on os-ken, in a process of their own. The daemon never imports this package."""
