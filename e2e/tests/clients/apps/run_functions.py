"""Calls PostgreSQL's functions, operators and casts on PostgreSQL 15 and on crdb, in the dialect
`postgresql15`, and compares the values, their types and the SQLSTATEs.

An entry is a row of pg_proc, pg_operator or pg_cast. It is missing if crdb answers one of its calls
with 0A000, and it differs if crdb gives any other answer than PostgreSQL's. The run fails on a
difference that is not known, or if the manual's page of results is outdated. `UPDATE_EXPECT=1`
rewrites that page. `FUNCTIONS` is a chapter, or a regular expression for the signatures to call.
"""

import collections
import dataclasses
import itertools
import math
import os
import pathlib
import random
import re
import sys

import psycopg2
import psycopg2.extensions
from function_arguments import ANY, BY_PARAMETER, BY_TYPE, RECORDS

PAGE = pathlib.Path(__file__).resolve().parents[4] / "docs/reference/function-coverage.md"
UNSUPPORTED = "0A000"
# The number of calls above which an entry gets a sample of the combinations of its arguments.
MAX_CALLS = int(os.environ.get("COUNT") or 100)
CALLS_PER_STATEMENT = 50

# The functions that each chapter of PostgreSQL's manual documents. All aggregates are added, and
# overloads for binary and bit strings move to those chapters.
CHAPTERS = {
    "Mathematics": """abs cbrt ceil ceiling degrees div exp factorial floor gcd lcm ln log log10
        min_scale mod pi power radians round scale sign sqrt trim_scale trunc width_bucket acos
        acosd asin asind atan atand atan2 atan2d cos cosd cot cotd sin sind tan tand sinh cosh tanh
        asinh acosh atanh""",
    "Strings": """ascii bit_length btrim char_length character_length chr concat concat_ws format
        initcap is_normalized left length lower lpad ltrim md5 normalize octet_length overlay
        parse_ident pg_client_encoding position quote_ident quote_literal quote_nullable repeat
        replace reverse right rpad rtrim split_part starts_with string_to_array string_to_table
        strpos substr substring to_ascii to_hex translate unistr upper""",
    "Binary strings": """bit_count convert convert_from convert_to decode encode get_bit get_byte
        set_bit set_byte sha224 sha256 sha384 sha512""",
    "Bit strings": "",
    "Pattern matching": """regexp_count regexp_instr regexp_like regexp_match regexp_matches
        regexp_replace regexp_split_to_array regexp_split_to_table regexp_substr
        similar_to_escape""",
    "Formatting": "to_char to_date to_number to_timestamp",
    "Dates and times": """age date_bin date_part date_trunc extract isfinite justify_days
        justify_hours justify_interval make_date make_interval make_time make_timestamp
        make_timestamptz now overlaps statement_timestamp timezone transaction_timestamp""",
    "Network addresses": """abbrev broadcast family host hostmask inet_merge inet_same_family
        macaddr8_set7bit masklen netmask network set_masklen""",
    "JSON": """array_to_json row_to_json to_json to_jsonb jsonb_insert jsonb_pretty jsonb_set
        jsonb_set_lax """
    + " ".join(
        f"json_{name} jsonb_{name}"
        for name in """array_elements array_elements_text array_length build_array build_object each
            each_text extract_path extract_path_text object object_keys populate_record
            populate_recordset strip_nulls to_record to_recordset typeof""".split()
    )
    + " jsonb_path_query_array jsonb_path_query_array_tz "
    + " ".join(
        f"jsonb_path_{name} jsonb_path_{name}_tz"
        for name in ["exists", "match", "query", "query_first"]
    ),
    "Arrays": """array_append array_cat array_dims array_fill array_length array_lower array_ndims
        array_position array_positions array_prepend array_remove array_replace array_to_string
        array_upper cardinality generate_subscripts trim_array unnest""",
    "Aggregates": "",
    "Series": "generate_series",
    "Comparisons": "num_nonnulls num_nulls",
    "Casts": "",
}
# The chapter of an operator is the first one here that has the type of an operand.
OPERAND_CHAPTERS = {
    "JSON": "json jsonb",
    "Arrays": "anyarray anycompatiblearray",
    "Network addresses": "inet macaddr macaddr8",
    "Dates and times": "date time timetz timestamp timestamptz interval",
    "Bit strings": "bit varbit",
    "Binary strings": "bytea",
    "Strings": "text bpchar name",
    "Mathematics": "int2 int4 int8 float4 float8 numeric",
}
ELEMENTS = {"anyelement", "anynonarray", "anycompatible"}
ARRAYS = {"anyarray", "anycompatiblearray"}
TYPES = {*BY_TYPE, *ELEMENTS, *ARRAYS, "any", "record"}
# The functions that return the time of the call, of which only the type is compared.
CLOCKS = {"now", "statement_timestamp", "transaction_timestamp"}

# The differences that the manual lists, each with a pattern for its calls, and with the SQLSTATE
# of the one server that fails. Without a SQLSTATE, crdb must return a value.
KNOWN_DIFFERENCES = {
    "`cbrt` and `||/` are correctly rounded, and so the same on every node. PostgreSQL's last\n"
    "  digits depend on its C library. With glibc 2.36 on x86-64, they were off by 1 to 3 units in\n"
    "  the last place for 5,375 of 10,000 random numbers, and `cbrt(27)` is `3.0000000000000004`.": (
        r"\.cbrt\(|^\|\|/",
        None,
    ),
}

FUNCTIONS = """
    SELECT proname, coalesce(aggkind, ''), proretset OR proallargtypes IS NOT NULL
            AND provariadic = 0,
        (SELECT typname FROM pg_type WHERE oid = provariadic), pronargdefaults,
        array_to_string(ARRAY(SELECT typname FROM unnest(proargtypes) WITH ORDINALITY a (oid, n)
            JOIN pg_type USING (oid) ORDER BY n), ' ')
    FROM pg_proc LEFT JOIN pg_aggregate ON aggfnoid = oid
    WHERE pronamespace = 'pg_catalog'::regnamespace AND provolatile <> 'v' AND prokind <> 'w'"""
OPERATORS = """
    SELECT oprname, concat_ws(' ', l.typname, r.typname)
    FROM pg_operator LEFT JOIN pg_type l ON l.oid = oprleft JOIN pg_type r ON r.oid = oprright"""
CASTS = """
    SELECT s.typname, t.typname FROM pg_cast
    JOIN pg_type s ON s.oid = castsource JOIN pg_type t ON t.oid = casttarget"""
# The type modifiers for the casts from a type to itself.
MODIFIERS = {"numeric": "(5, 1)", "bit": "(3)", "varbit": "(3)", "bpchar": "(3)", "varchar": "(3)"}


class Server:
    """A session. An answer is a SQLSTATE, or the OIDs of the types and the rows as text."""

    def __init__(self, address, database, user="root"):
        host, port = address.rsplit(":", 1)
        connection = psycopg2.connect(host=host, port=port, user=user, dbname=database)
        connection.autocommit = True
        self.cursor = connection.cursor()
        self.cursor.execute("SET statement_timeout = '20s'")
        self.cursor.execute("SET TimeZone = 'America/New_York'")

    def rows(self, query):
        self.cursor.execute(query)
        return self.cursor.fetchall()

    def answer(self, call):
        try:
            rows = self.rows(f"SELECT {call}")
        except psycopg2.Error as error:
            if error.pgcode is None:
                sys.exit(f"the connection was lost at SELECT {call}: {error}")
            return error.pgcode
        return [column.type_code for column in self.cursor.description], rows

    def answers(self, calls):
        """Answers scalar calls, with one statement unless one of them fails."""
        together = self.answer(", ".join(calls))
        if isinstance(together, str):
            return [self.answer(call) for call in calls]
        types, [row] = together
        return [([oid], [(value,)]) for oid, value in zip(types, row, strict=True)]


def is_known_difference(call, expected, found):
    for pattern, state in KNOWN_DIFFERENCES.values():
        is_value = isinstance(found, tuple) and state in (None, expected)
        if re.search(pattern, call, re.DOTALL) and (found == state or is_value):
            return True
    return False


@dataclasses.dataclass
class Entry:
    chapter: str
    name: str
    signature: str
    # Each is the rest of a statement after SELECT.
    calls: list
    unsupported: list = dataclasses.field(default_factory=list)
    differences: list = dataclasses.field(default_factory=list)
    is_undefined: bool = False
    has_results: bool = False
    has_known_difference: bool = False

    def compare(self, reference, crdb):
        expected = {call: reference.answer(call) for call in self.calls}
        scalar = [it for it in self.calls if " FROM " not in it and isinstance(expected[it], tuple)]
        found = {}
        for batch in itertools.batched(scalar, CALLS_PER_STATEMENT):
            found.update(zip(batch, crdb.answers(batch), strict=True))
        for call, wanted in expected.items():
            answer = found.get(call) or crdb.answer(call)
            self.has_results |= isinstance(answer, tuple)
            if answer == wanted or self.name in CLOCKS and answer[0] == wanted[0]:
                continue
            if answer == UNSUPPORTED:
                self.unsupported.append(call)
            elif is_known_difference(call, wanted, answer):
                self.has_known_difference = True
            else:
                self.differences.append((call, wanted, answer))
                self.is_undefined |= answer in ("42883", "42704", "42846")
        if all(isinstance(it, str) for it in expected.values()):
            print(f"no call of {self.signature} succeeds on PostgreSQL")

    def exists(self):
        return not self.unsupported and not self.is_undefined


def shown(type_name):
    if type_name in ("char", "bit"):
        return f'"{type_name}"'
    return f"{type_name[1:]}[]" if type_name.startswith("_") else type_name


def literal(type_name, text):
    quoted = "NULL" if text is None else "'" + text.replace("'", "''") + "'"
    return f"{quoted}::{shown(type_name)}"


def arguments(name, position, type_name):
    """Returns the expressions for a parameter, of which the last is NULL."""
    if type_name == "record":
        return RECORDS
    if type_name == "any":
        return [literal(*value) for value in [*ANY, ("text", None)]]
    texts = BY_TYPE[type_name]
    for names, special in BY_PARAMETER.items():
        keys = [key for key in [(position, type_name), position, type_name] if key in special]
        if keys and name in names.split():
            texts = special[keys[0]]
    return [literal(type_name, text) for text in [*texts, None]]


def instances(name, types):
    """Returns the lists of concrete types that stand for parameters, which may be polymorphic."""
    if not (ELEMENTS | ARRAYS) & set(types):
        return [types]
    if "populate_record" in name:
        return [["record", *types[1:]]]
    if types == ["anyelement"]:
        return [["any"]]
    concrete = {element: dict.fromkeys(ELEMENTS, element) for element in ["int4", "text"]}
    return [
        [f"_{element}" if it in ARRAYS else names.get(it, it) for it in types]
        for element, names in concrete.items()
    ]


def combinations(name, types):
    """Returns all lists of arguments, or else each value among typical ones and a sample."""
    lists = [arguments(name, position, it) for position, it in enumerate(types)]
    typical = [values[0] for values in lists]
    # Literals without a type test the choice among overloads.
    bare = [value.rpartition("::")[0] if value.startswith("'") else value for value in typical]
    untyped = [bare] + [[*typical[:at], it, *typical[at + 1 :]] for at, it in enumerate(bare)]
    if math.prod(map(len, lists)) <= MAX_CALLS:
        return [*itertools.product(*lists), *untyped]
    chosen = {
        (*typical[:at], value, *typical[at + 1 :]): None
        for at, values in enumerate(lists)
        for value in values
    }
    # The seed is fixed, since the manual is generated from the result.
    rng = random.Random(f"{name}{types}")
    while len(chosen) < MAX_CALLS:
        chosen[tuple(map(rng.choice, lists))] = None
    return [*chosen, *untyped]


def function_calls(name, types, is_table, variadic, defaults):
    shapes = [types[: len(types) - omitted] for omitted in {0, defaults}]
    if variadic:
        shapes = [types[:-1] + [variadic] * count for count in (1, 2)]
    for shape in shapes:
        for concrete in instances(name, shape):
            for values in combinations(name, concrete):
                call = f"pg_catalog.{name}({', '.join(values)})"
                if "_to_record" in name:
                    yield f"* FROM {call} AS t (a jsonb, b int4, c text)"
                elif "populate_record" in name:
                    yield f"* FROM {call} AS t (a int4, c text)"
                else:
                    yield f"* FROM {call}" if is_table else call


def aggregate_calls(name, types, kind):
    for concrete in instances(name, types):
        if kind == "n":
            heads, columns = [f"{name}({', '.join('ab'[: len(concrete)]) or '*'})"], concrete
        else:
            *direct, column = ["int4", "int4"] if kind == "h" else concrete
            heads = [
                f"{name}({', '.join(values)}) WITHIN GROUP (ORDER BY a{order})"
                for values in combinations(name, direct)
                for order in ["", " DESC"]
            ]
            columns = [column]
        lists = [arguments(name, at, it) for at, it in enumerate(columns or ["int4"])]
        # The second column is reversed in part, so that the two are not proportional.
        lists[1:] = [values[2::-1] + values[3:] for values in lists[1:]]
        rows = [f"({', '.join(row)})" for row in zip(*lists, strict=False)]
        groups = [[row, row] for row in rows] + [rows[:1]]
        if "any" not in columns:
            groups = [rows[:3], rows[:6] + rows[-1:], rows] + (groups if kind == "n" else [])
        names = ", ".join("ab"[: len(lists)])
        for head in heads:
            yield f"{head} FROM (VALUES {rows[0]}) t ({names}) WHERE false"
            for group in groups:
                yield f"{head} FROM (VALUES {', '.join(group)}) t ({names})"


def chapter_of_types(types):
    return next(it for it, names in OPERAND_CHAPTERS.items() if set(names.split()) & set(types))


def functions(reference):
    chapters = {name: chapter for chapter, names in CHAPTERS.items() for name in names.split()}
    for name, kind, is_table, variadic, defaults, types in reference.rows(FUNCTIONS):
        types = types.split()
        if not TYPES.issuperset(types) or not (kind or name in chapters):
            continue
        if kind:
            chapter, calls = "Aggregates", aggregate_calls(name, types, kind)
        else:
            chapter = chapters[name]
            calls = function_calls(name, types, is_table == "t", variadic, int(defaults))
            if types and types[0] in ("bytea", "bit", "macaddr", "macaddr8"):
                chapter = chapter_of_types(types[:1])
        yield Entry(chapter, name, f"{name}({', '.join(map(shown, types))})", list(calls))


def operators(reference):
    for name, types in reference.rows(OPERATORS):
        types = types.split()
        # The operators that compare the bytes of records are internal.
        if not TYPES.issuperset(types) or name.startswith("*") and "record" in types:
            continue
        if name.strip("~") in ("=", "<>", "<", "<=", ">", ">="):
            chapter = "Comparisons"
        elif name == "@@" and "text" in types:
            continue  # It belongs to text search.
        elif "~" in name and len(types) == 2:
            chapter = "Pattern matching"
        else:
            chapter = chapter_of_types(types)

        def spelled(operands):
            return " ".join([*operands[:-1], name, operands[-1]])

        lists = (it for concrete in instances(name, types) for it in combinations(name, concrete))
        yield Entry(chapter, name, spelled([*map(shown, types)]), [*map(spelled, lists)])


def casts(reference):
    # pg_cast has no rows for most conversions to and from text.
    pairs = {pair for it in BY_TYPE for pair in [(it, "text"), ("text", it)]} - {("text", "text")}
    for source, target in pairs.union(reference.rows(CASTS)):
        if source not in BY_TYPE or target not in BY_TYPE:
            continue
        modifier = MODIFIERS.get(target, "(1)") if source == target else ""
        name = ("bit" if target == "bit" and modifier else shown(target)) + modifier
        values = arguments("", 0, source)
        if source == "text":
            values += [literal(source, text) for text in BY_TYPE[target]]
        calls = [f"{value}::{name}" for value in values]
        yield Entry("Casts", "::", f"{shown(source)}::{name}", calls)


def summary(entries):
    lines = ["| chapter | entries | exist | share | known to differ | differ otherwise |"]
    lines.append("|---|--:|--:|--:|--:|--:|")
    for chapter in [*CHAPTERS, "All"]:
        own = [it for it in entries if chapter in (it.chapter, "All")]
        if own:
            exist, differ = sum(it.exists() for it in own), sum(bool(it.differences) for it in own)
            share, known = 100 * exist // len(own), sum(it.has_known_difference for it in own)
            lines.append(f"| {chapter} | {len(own)} | {exist} | {share} % | {known} | {differ} |")
    return "\n".join(lines)


def page(entries):
    """Returns the manual's page, whose text up to the first table is kept."""
    lines = [PAGE.read_text().partition("\n| chapter |")[0], summary(entries)]
    missing = collections.defaultdict(list)
    for entry in entries:
        if not entry.exists():
            note = " (some arguments)" if entry.has_results else ""
            missing[entry.chapter].append(f"`{entry.signature}`{note}".replace("|", "\\|"))
    lines += ["", "## Missing entries", "", "| chapter | entries |", "|---|---|"]
    lines += [f"| {it} | {', '.join(missing[it])} |" for it in CHAPTERS if it in missing]
    lines += ["", "## Known differences", ""]
    lines += [f"- {text}" for text in KNOWN_DIFFERENCES]
    return "\n".join(lines) + "\n"


def connect():
    address, user = os.environ["REFERENCE_ADDRESS"], os.environ.get("REFERENCE_USER", "postgres")
    first = Server(address, "postgres", user)
    if not first.rows("SHOW server_version")[0][0].startswith("15."):
        sys.exit("the reference is not PostgreSQL 15")
    if not first.rows("SELECT 1 FROM pg_database WHERE datname = 'functions'"):
        # Like crdb, this locale orders by code point and knows the case of all letters.
        first.cursor.execute(
            "CREATE DATABASE functions TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C.UTF-8'"
        )
    crdb = Server(os.environ["DATABASE_ADDRESS"], "defaultdb")
    crdb.cursor.execute("SET dialect = 'postgresql15'")
    return Server(address, "functions", user), crdb


def main():
    # Without its converters, the driver returns the text that the server sent.
    psycopg2.extensions.string_types.clear()
    reference, crdb = connect()
    wanted = os.environ.get("FUNCTIONS", "")
    entries = [*functions(reference), *operators(reference), *casts(reference)]
    entries = [it for it in entries if re.search(wanted, it.signature) or wanted == it.chapter]
    entries.sort(key=lambda it: it.signature)
    for entry in entries:
        entry.compare(reference, crdb)
        if entry.unsupported:
            print(f"missing: {entry.signature}: SELECT {entry.unsupported[0]}")
        if entry.differences:
            print(f"differs: {entry.signature}: {len(entry.differences)} of {len(entry.calls)}")
        for call, expected, found in entry.differences[: 20 if wanted else 3]:
            print(f"  SELECT {call}\n    PostgreSQL {expected!s:.200}\n    crdb {found!s:.200}")
    print(f"{summary(entries)}\n{sum(len(it.calls) for it in entries)} calls")
    if not wanted and os.environ.get("UPDATE_EXPECT"):
        PAGE.write_text(page(entries))
    if any(it.differences for it in entries):
        sys.exit("some entries differ")
    if not wanted and PAGE.read_text() != page(entries):
        sys.exit(f"{PAGE.name} is outdated: run again with UPDATE_EXPECT=1")


if __name__ == "__main__":
    main()
