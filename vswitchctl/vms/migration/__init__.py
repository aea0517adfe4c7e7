"""Start and record live migrations, and move the ports and connections of a VM to its new host."""
