"""`make docs` runs this without an argument, and `make site` with `site`."""

import sys

from docs.generator.references import build_pages
from docs.generator.site import build_site
from strongroom_node.manual.markdown import ManualInvalid

try:
    if sys.argv[1:] == ["site"]:
        sys.stdout.write(f"Built the manual: {build_site().as_uri()}\n")
    else:
        for path, text in build_pages().items():
            path.write_text(text, encoding="utf-8")
except ManualInvalid as error:
    sys.exit(str(error))
