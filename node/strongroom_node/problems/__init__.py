"""What is wrong with a cluster, or is about to go wrong: the declarations, and the list of current problems."""
