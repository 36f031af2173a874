#!/usr/bin/env python3
"""Makes links from the manual to the rest of the repository work in the book.

usage: book.py                 as an mdBook preprocessor: adds each linked file outside of `docs` as a chapter
       book.py check FOLDER    fails if a link in the built book leads to no file or heading
"""

import html
import json
import posixpath
import re
import sys
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parent.parent

# Code is matched too, so that text in it which looks like a link is left alone.
CODE_OR_LINK = re.compile(r"^```.*?^```|`[^`\n]*`|\]\((?P<file>[^)#\s:]+)(?P<anchor>#[^)]*)?\)", re.M | re.S)

LANGUAGES = {".rs": "rust", ".yaml": "yaml", ".json": "json", ".toml": "toml"}


def is_in_manual(file):
    return file.startswith("docs/") and (ROOT / file).is_file()


def book_path(file):
    """Where a file of the repository is in the book."""
    if is_in_manual(file):
        return file.removeprefix("docs/")
    # mdBook would rename a chapter called README.
    return "repository/" + re.sub(r"[/.]", "-", file).lower() + ".md"


def relink(file, text, linked):
    """Points the links of `file` at their places in the book, and appends new outside targets to `linked`."""

    def replace(match):
        if not match["file"]:
            return match[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(file), match["file"]))
        if not (ROOT / target).exists():
            sys.exit(f"{file} links to {target}, which does not exist")
        if not is_in_manual(target) and target not in linked:
            linked.append(target)
        path = posixpath.relpath(book_path(target), posixpath.dirname(book_path(file)) or ".")
        return f"]({path}{match['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def as_markdown(file, linked):
    """A page as it is, a folder as a list of its files, and any other file as a listing."""
    path = ROOT / file
    if path.is_dir():
        # Whoever has run the lobby's Compose file has a cookie in `secrets`.
        names = sorted(entry.name for entry in path.iterdir() if entry.name != "secrets")
        entries = (f"- [{name}]({path.name}/{name})\n" for name in names)
        return relink(file, f"# {file}\n\n{''.join(entries)}", linked)
    text = path.read_text(encoding="utf-8")
    if path.suffix == ".md":
        return relink(file, text, linked)
    return f"# {file}\n\n````{LANGUAGES.get(path.suffix, 'text')}\n{text}````\n"


def chapters(items):
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def new_chapter(name, number, path=None, content="", sub_items=()):
    fields = {"name": name, "number": number, "path": path, "source_path": path, "content": content}
    return {"Chapter": {**fields, "sub_items": list(sub_items), "parent_names": []}}


def preprocess():
    _context, book = json.load(sys.stdin.buffer)
    linked = []
    for chapter in chapters(book["items"]):
        if chapter["path"]:
            file = "docs/" + Path(chapter["path"]).as_posix()
            chapter["content"] = relink(file, chapter["content"], linked)
    # `linked` grows during the loop, since the added pages have links of their own.
    contents = {file: as_markdown(file, linked) for file in linked}
    part = len(book["items"])
    added = (
        new_chapter(file, [part, index], book_path(file), contents[file])
        for index, file in enumerate(sorted(contents), 1)
    )
    book["items"].append(new_chapter("Files from the repository", [part], sub_items=added))
    json.dump(book, sys.stdout)


def check(folder):
    pages = {path.resolve(): path.read_text(encoding="utf-8") for path in folder.rglob("*.html")}
    broken = []
    for page, text in pages.items():
        content = "".join(re.findall(r"<main>.*</main>", text, re.S))
        for link in re.findall(r'<(?:a|img)\b[^>]* (?:href|src)="([^":]+)"', content):
            file, _, anchor = unquote(html.unescape(link)).partition("#")
            target = (page.parent / file).resolve() if file else page
            if not target.exists() or (anchor and f'id="{anchor}"' not in pages.get(target, "")):
                broken.append(f"{page.name}: broken link {link}")
    if not pages or broken:
        sys.exit("\n".join(broken) or f"{folder} has no pages")


if __name__ == "__main__":
    match sys.argv[1:]:
        case []:
            preprocess()
        case ["supports", _renderer]:
            pass
        case ["check", folder]:
            check(Path(folder))
        case _:
            sys.exit(__doc__)
