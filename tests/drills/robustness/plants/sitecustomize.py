"""Load the plants that DRILL_PLANTS names into each Python process that has this directory in its path."""

import importlib
import os

for name in os.environ.get("DRILL_PLANTS", "").split():
    importlib.import_module(name.replace("-", "_"))
