"""Build the small C libraries that drills load into a node with LD_PRELOAD."""

import shutil
import subprocess
from pathlib import Path

from drills.stage import Skipped


def compile_library(name: str, folder: Path) -> Path:
    """Compile `<name>.c` of this directory into `folder`, and return the library."""
    compiler = shutil.which("cc")
    if compiler is None:
        raise Skipped("needs a C compiler")
    library = folder / f"{name}.so"
    source = Path(__file__).with_name(f"{name}.c")
    command = [compiler, "-std=c23", "-shared", "-fPIC", "-O2", "-o", library, source, "-ldl"]
    subprocess.run(command, check=True, timeout=60)
    return library
