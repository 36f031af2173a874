"""Measures how much code programs get, and compares that with `sizes.txt`."""

import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "build_times"))

from programs import Project, readme_program
from shops import SUBJECTS

KEPT = HERE / "sizes.txt"
RISE_MAX = 1.02

MEASURES = {
    "local_actor_ir": SUBJECTS["local"].ir_lines_per_actor,
    "supervised_bytes": lambda: Project(SUBJECTS["local"].program(actors=1)).build().stripped_bytes,
    "spawnable_actor_ir": SUBJECTS["spawnable"].ir_lines_per_actor,
    "cluster_bytes": lambda: Project(readme_program()).build().stripped_bytes,
}


def row(name, size):
    return f"{name:20}{size:>13}"


def compare(names, save):
    """Prints these sizes, and returns a description of those that have risen too much."""
    kept = {name: int(size) for name, size in map(str.split, KEPT.read_text().splitlines()[1:])}
    risen = []
    head = row("size", "value")
    print(head + "   change", flush=True)
    for name in names:
        old, new = kept.get(name), MEASURES[name]()
        kept[name] = new
        print(row(name, new), f"{new / old - 1:+8.1%}" if old else "     new", flush=True)
        if old and new > RISE_MAX * old:
            risen.append(row(name, old))

    if save:
        KEPT.write_text("\n".join([head, *(row(name, size) for name, size in kept.items()), ""]))
    return ["\nThese kept sizes are exceeded by more than a fiftieth:", *risen] if risen else []
