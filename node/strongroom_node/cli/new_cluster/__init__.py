"""`operator new-cluster`: generate the files of a cluster from those in `deploy/`."""
