"""Render a flame graph as one HTML page. Callers are above their callees, and a click zooms in on a frame."""

import html
from collections.abc import Iterable
from dataclasses import dataclass, field

from benchmarks.macro.steps import ORDER, find_step

SHARE_MIN = 0.001  # of all samples: thinner than a pixel

PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>{title}</title>
<style>
body {{ font: 12px/18px system-ui, sans-serif; margin: 1em }}
.frame {{ overflow: hidden; white-space: nowrap; box-sizing: border-box; cursor: pointer }}
.frame > b {{ display: block; font-weight: normal; border: solid #fff; border-width: 0 1px 1px 0; padding-left: 3px }}
.calls {{ display: flex }}
.wide {{ width: 100% !important }}
.wide ~ .frame, .frame:has(~ .wide) {{ display: none }}
{colours}
</style>
<h1>{title}</h1>
<p>{samples} samples. {legend}</p>
{frames}
<script>
document.body.onclick = event => {{
  document.querySelectorAll(".wide").forEach(one => one.classList.remove("wide"))
  for (let one = event.target.closest(".frame"); one; one = one.parentElement.closest(".frame")) one.classList.add("wide")
}}
</script>
</html>
"""


@dataclass(slots=True)
class Frame:
    """A function and line, with its callees."""

    name: str
    step: str = ""
    samples: int = 0
    calls: dict[str, Frame] = field(default_factory=dict)

    def add(self, stack: list[str], samples: int) -> None:
        self.samples += samples
        frame, path = self, ""
        for name in stack:
            path += f";{name}"
            if name not in frame.calls:
                frame.calls[name] = Frame(name, find_step(path))
            frame = frame.calls[name]
            frame.samples += samples

    def as_html(self, above: int, total: int) -> str:
        calls = sorted(self.calls.values(), key=lambda frame: -frame.samples)
        inner = "".join(frame.as_html(self.samples, total) for frame in calls if frame.samples >= total * SHARE_MIN)
        name = html.escape(self.name)
        return (
            f'<div class="frame" style="width:{self.samples / above:.2%}" title="{name}: {self.samples / total:.1%}">'
            f'<b class="s{ORDER.index(self.step)}">{name}</b><div class="calls">{inner}</div></div>'
        )


def draw(title: str, folded: Iterable[str]) -> str:
    """Return the page for py-spy's folded stacks."""
    root = Frame("all", ORDER[0])
    for line in folded:
        stack, _, count = line.rpartition(" ")
        root.add(stack.split(";"), int(count))
    colours = [f"hsl({number * 360 // len(ORDER)} 70% 80%)" for number in range(len(ORDER))]
    return PAGE.format(
        title=html.escape(title),
        samples=root.samples,
        colours="\n".join(f".s{number} {{ background: {colour} }}" for number, colour in enumerate(colours)),
        legend=" ".join(f'<span class="s{number}">&nbsp;{name}&nbsp;</span>' for number, name in enumerate(ORDER)),
        frames=root.as_html(max(root.samples, 1), max(root.samples, 1)),
    )
