"""Types commands into cqlsh, and reads its output."""

import json
import re
import subprocess
import sys
from pathlib import Path

from driver import HOST, PORT, case, expect, run, run_cases, with_code


def cqlsh(*commands: str) -> list[str]:
    """Returns the output of each command. The answer to SHOW HOST separates them."""
    commands = ("CONSISTENCY QUORUM", *commands)
    shell = subprocess.run(
        [sys.executable, "-u", "-c", "from cqlshlib.__main__ import main; main()", HOST, PORT],
        input="".join(f"{terminated(command)}\nSHOW HOST;\n" for command in commands),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        check=False,
    )
    outputs = re.split(r"Connected to .*\n", shell.stdout)
    assert len(outputs) == len(commands) + 1, shell.stdout
    return [output.strip() for output in outputs[1:-1]]


def terminated(command: str) -> str:
    """A comment would hide a semicolon on its line."""
    return command.rstrip(";") + ("\n;" if re.search("--|//", command) else ";")


def answer(output: str) -> dict[str, object]:
    if not output:
        return {"rows": []}
    # The result of a conditional write has no count of rows.
    table = re.fullmatch(r"[^\n]*\n[-+]+\n(.*?)(\(\d+ rows\))?", output, re.DOTALL)
    if table:
        return {"rows": [" ".join(row.split()) for row in table[1].splitlines() if row]}
    # The shell shows no code for a syntax error.
    return {"error": f"2000 {output}" if "SyntaxException" in output else with_code(output)}


@case
def describe_lists_the_cluster_its_keyspaces_and_its_tables() -> None:
    expected = {
        "SHOW VERSION": "Native protocol v4",
        "DESCRIBE CLUSTER": "Murmur3Partitioner",
        "DESCRIBE KEYSPACES": "shop",
        "DESCRIBE TABLES": "listed",
        "DESCRIBE SCHEMA": "CREATE TABLE shop.listed",
        "desc shop.listed": "CREATE TABLE shop.listed",
        "DESCRIBE TABLE shop.missing": "missing",
    }
    expect(cqlsh("CREATE TABLE shop.listed (k int PRIMARY KEY)"), [""])
    for keyspace in ([], ["USE shop"]):
        outputs = cqlsh(*keyspace, *expected)[len(keyspace) :]
        for output, part in zip(outputs, expected.values()):
            assert part in output, f"expected {part!r} in {output!r}"


@case
def the_output_of_describe_creates_the_same_keyspace() -> None:
    _, described = cqlsh(
        'CREATE TABLE shop."Odd" ("from" int, b text, "C" timeuuid, PRIMARY KEY (("from", b), "C"))'
        ' WITH CLUSTERING ORDER BY ("C" DESC)',
        "DESCRIBE KEYSPACE shop",
    )
    assert 'PRIMARY KEY (("from", b), "C")' in described and '"C" DESC' in described, described
    expect(cqlsh("DROP KEYSPACE shop", described, "DESCRIBE KEYSPACE shop"), ["", "", described])


@case
def copy_imports_a_file_and_a_select_pages_through_it() -> None:
    Path("rows.csv").write_text("".join(f"{n},row{n}\n" for n in range(250)), encoding="utf-8")
    _, imported, selected = cqlsh(
        "CREATE TABLE shop.imported (k int PRIMARY KEY, v text)",
        "COPY shop.imported (k, v) FROM 'rows.csv'",
        "SELECT v FROM shop.imported",
    )
    assert "250 rows imported" in imported, imported
    expect(sorted(map(int, re.findall(r"row(\d+)", selected))), list(range(250)))


@case
def copy_exports_each_row_once_by_ranges_of_tokens() -> None:
    outputs = cqlsh(
        "CREATE TABLE shop.exported (k int PRIMARY KEY)",
        *(f"INSERT INTO shop.exported (k) VALUES ({n})" for n in range(40)),
        "COPY shop.exported TO 'keys.csv' WITH PAGESIZE = 7",
    )
    assert "40 rows exported" in outputs[-1], outputs[-1]
    expect(sorted(map(int, Path("keys.csv").read_bytes().split())), list(range(40)))


@case
def collections_are_shown_exported_and_imported() -> None:
    *_, selected = cqlsh(
        "CREATE TABLE shop.bags (k int PRIMARY KEY, l list<int>, m map<text, date>, s set<text>)",
        "INSERT INTO shop.bags (k, l, m, s) VALUES (1, [2, 1], {'a': '2024-02-29'}, {'y', 'x'})",
        "COPY shop.bags TO 'bags.csv'",
        "UPDATE shop.bags SET l = l + [3], m = null, s = s + {'z'} WHERE k = 1",
        "COPY shop.bags FROM 'bags.csv'",
        "SELECT * FROM shop.bags",
    )
    expect(answer(selected), {"rows": ["1 | [2, 1] | {'a': 2024-02-29} | {'x', 'y'}"]})


def cases() -> None:
    run_cases()


def plain() -> None:
    for output in cqlsh(*sys.stdin.read().splitlines()):
        print(json.dumps(answer(output)))


run(cases, plain)
