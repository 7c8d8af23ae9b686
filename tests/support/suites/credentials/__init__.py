"""A model of credentials, and random histories that compare it with a cluster. README.md has the commands.

`model.py` and `restore_promise.py` are the model, and import nothing of the product. `operations` has the steps of
a history, `world.py` compares the model with the cluster of `cluster.py`, and `histories.py` draws and shrinks them.
"""
