"""List, import and migrate VMs, and reconnect those that were restarted on another host."""
