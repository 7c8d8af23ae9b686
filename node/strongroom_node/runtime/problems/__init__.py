"""The checks that find a node's and a cluster's problems. `strongroom_node.problems` declares what they report."""
