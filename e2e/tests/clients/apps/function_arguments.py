"""The arguments with which `run_functions.py` calls functions, operators and casts.

Each list starts with typical values and goes on to extreme ones. None makes a large result.
"""

INTEGERS = ["2", "1", "3", "0", "-1", "-7", "12", "64"]
FRACTIONS = ["2.5", "0.5", "-1.5", "0", "1", "-1", "30", "100.125", "NaN", "Infinity", "-Infinity"]
TEXTS = ["hello wOrld", "o", "l", "", " a,b,,c ", "ßé日本😀", "it's \\ \"q\"\n", "12", "Hello"]
TIMESTAMPS = [
    "2024-02-29 13:14:15.678901", "2021-01-03 00:00:00", "2023-11-05 01:30:00",
    "2023-03-12 02:30:00", "1969-12-31 23:59:59.5", "0044-03-15 12:00:00 BC",
    "4713-01-01 00:00:00 BC", "200000-12-31 23:59:59", "infinity", "-infinity",
]
DOCUMENTS = [
    '{"a": {"b": [1, 2.50, null]}, "c": "x",  "n": null}', '[1, "a", [2, {"a": null}], true]',
    '{"b":1,"aa":2,"b":3}', '"a"', "1.0e2", "null", "true", "[]", "{}", '["a", "\\u00e9\\n"]',
]
BITS = ["10110", "01100", "1", "", "111100001", "1" * 32, "10" * 33]

# The text forms of values, by the name of their type in pg_type.
BY_TYPE = {
    "bool": ["true", "false"],
    "int2": [*INTEGERS, "32767", "-32768"],
    "int4": [*INTEGERS, "2147483647", "-2147483648"],
    "int8": [*INTEGERS, "9223372036854775807", "-9223372036854775808"],
    "float4": [*FRACTIONS, "0.1", "-0", "3.4e38", "1e-37"],
    "float8": [*FRACTIONS, "0.1", "-0", "1.7e308", "1e-307"],
    "numeric": [*FRACTIONS, "10.000", "0.000000000000000000001", "12345678901234567890123.45"],
    "text": TEXTS,
    "varchar": TEXTS,
    "bpchar": ["ab  ", "ab", "o", "", " é "],
    "name": ["hello wOrld", "o", "", "é"],
    "char": ["a", "Z", ""],
    "bytea": ["hello", "l", "", "\\x00ff5c80", "\\xc3a9", "h%"],
    "bit": BITS,
    "varbit": BITS,
    "date": [
        "2024-02-29", "2021-01-03", "1969-12-31", "0044-03-15 BC", "4713-01-01 BC",
        "5874897-12-31", "infinity", "-infinity",
    ],
    "time": ["13:14:15.678901", "01:00", "00:00", "23:59:59.999999", "24:00"],
    "timetz": ["13:14:15.678901+02", "11:14:15.678901+00", "00:00-15:59", "24:00+05:30"],
    "timestamp": TIMESTAMPS,
    "timestamptz": TIMESTAMPS,
    "interval": [
        "1 day", "1 year 2 mons 3 days 04:05:06.789", "90 minutes", "0", "-1 mon 35 days -25:00",
        "24 hours", "-0.000001 seconds", "178000000 years", "2147483647 days", "2000000000 hours",
    ],
    "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000"],
    "json": DOCUMENTS,
    "jsonb": DOCUMENTS,
    "jsonpath": ["$.a.b[*]", "$[*] ? (@ > 0)", "$.c == \"x\"", "strict $.z", "$b + 1", "$.type()"],
    "inet": [
        "192.168.1.5/24", "192.168.1.5", "10.0.0.0/8", "0.0.0.0/0", "255.255.255.255",
        "2001:db8::1/64", "::ffff:1.2.3.4", "::",
    ],
    "cidr": ["192.168.1.0/24", "10.0.0.0/8", "0.0.0.0/0", "1.2.3.4/32", "2001:db8::/32", "::/0"],
    "macaddr": ["08:00:2b:01:02:03", "ff:ff:ff:ff:ff:ff", "0800.2B01.0203", "8-0-2b-1-2-4"],
    "macaddr8": ["08:00:2b:ff:fe:01:02:03", "ff:ff:ff:ff:ff:ff:ff:ff", "08002b:010203"],
    "_int4": ["{1,2,3}", "{2}", "{}", "{2,NULL,2}", "{{1,2},{3,4}}", "[0:1]={3,1}"],
    "_text": ["{a,b}", "{a,b,0}", "{}", "{2}", "{-1}", "{o,NULL}", '{{a,"b c"},{"",l}}', "{c}"],
    "_float8": ["{0.25,0.5}", "{}", "{0,NULL,1}", "{{0.1},{0.9}}", "{2}"],
}

SMALL = ["2", "0", "1", "-1", "5", "20"]
UNITS = """year month day hour minute second epoch dow doy week quarter decade century millennium
    milliseconds microseconds isodow isoyear julian timezone timezone_hour timezone_minute YEARS
    bogus""".split()
ZONES = ["Asia/Kolkata", "UTC", "america/los_angeles", "PST", "UTC+3", "+05:30", "bogus"]
PATTERNS = ["l+", "(l)(o)|(x)", "", "^H", "\\s*,\\s*", "[[:upper:]]", "(.)\\1", "o*?", "(", "\\mw"]
FLAGS = ["", "i", "g", "gi", "x", "n", "q", "z"]
LIKE = ["h%", "%O%", "_", "", "%\\\\%", "ab", "ab__", "x\\"]
SIMILAR = ["h%", '%#"o_#"%', "(h|H)el+o%", "", "[a-z]", "%\\,%", "("]
ESCAPES = ["#", "\\", "", "ab"]
ENCODINGS = ["UTF8", "LATIN1", "SQL_ASCII", "bogus"]
BYTE_FORMATS = ["hex", "base64", "escape", "HEX", "bogus"]
NORMAL_FORMS = ["NFC", "NFD", "NFKC", "NFKD", "bogus"]
NUMBER_TEMPLATES = ["999D99", "FM9,990.00", "S0000", "9.9EEEE", "RN", "999PR", "99th", "9V9", ""]
TIME_TEMPLATES = [
    "YYYY-MM-DD HH24:MI:SS.US", "FMDay, FMDDth Mon YY BC", "IYYY-IW-ID Q J", "HH12 am TZ OF",
    "HH24:MI:SS", "",
]
DATE_INPUTS = ["2024-02-29 13:14:15.5", "2023-02-29", "13:14:15", "2020-53-7", "", "x"]

# Replacements for those values, by the names of functions or operators, and then by a parameter's
# position, its type, or both.
BY_PARAMETER = {
    "repeat lpad rpad": {"int4": SMALL},
    "factorial": {"int8": [*SMALL, "100"]},
    "generate_series": {
        "int4": SMALL,
        "int8": SMALL,
        "numeric": ["1", "5.5", "0.5", "0", "-2", "NaN", "Infinity"],
        "timestamp": ["2024-01-31", "2024-04-01 12:00", "2024-03-09 02:30"],
        "timestamptz": ["2024-01-31", "2024-04-01 12:00", "2024-03-09 02:30"],
        "interval": ["1 mon", "7 days", "-100 hours", "0"],
    },
    "chr": {"int4": ["65", "233", "128512", "0", "-1", "55296", "1114112"]},
    "extract date_part date_trunc": {(0, "text"): UNITS, (2, "text"): ZONES},
    "timezone": {(0, "text"): ZONES},
    "make_date make_timestamp make_timestamptz": {
        0: ["2024", "-44", "0", "294277", "5874898", "2147483647"],
        "text": ZONES,
    },
    "to_timestamp to_date": {(0, "text"): DATE_INPUTS, 1: TIME_TEMPLATES},
    "to_number": {0: ["12.34", "-1,234.5", "<12>", "", "x"], 1: NUMBER_TEMPLATES},
    "to_char": {1: NUMBER_TEMPLATES + TIME_TEMPLATES},
    "format": {0: ["%s", "%I %L", "%2$s %1$s %s", "%5s|%-5s|", "%%", "%", "%d", "%0$s", ""]},
    "~ ~* !~ !~* substring": {(1, "text"): PATTERNS + SIMILAR[:3], (2, "text"): ESCAPES},
    "~~ ~~* !~~ !~~*": {(1, "text"): LIKE},
    "similar_to_escape": {0: SIMILAR, 1: ESCAPES},
    "regexp_count regexp_instr regexp_like regexp_match regexp_matches regexp_substr "
    "regexp_split_to_array regexp_split_to_table": {0: TEXTS, 1: PATTERNS, "text": FLAGS},
    "regexp_replace": {0: TEXTS, 1: PATTERNS, 2: ["X", "<\\1\\&>", "", "\\\\\\q"], "text": FLAGS},
    "split_part string_to_array string_to_table": {1: [",", "l", "", "ll"]},
    "encode": {1: BYTE_FORMATS},
    "decode": {0: ["6869", "aGk=", "a\\000\\\\", "", "6 8", "686", "aGk", "\\9"], 1: BYTE_FORMATS},
    "convert convert_from convert_to length": {"name": ENCODINGS},
    "to_ascii": {0: ["abc", ""], "int4": ["8", "6", "-1"], "name": ENCODINGS},
    "normalize is_normalized": {0: ["é", "e\u0301", "ﬁ①", ""], 1: NORMAL_FORMS},
    "unistr": {0: ["d\\0061t\\+000061", "\\u00e9\\U0001F600", "\\d83d\\de00", "\\d83d", "\\x"]},
    "parse_ident": {0: ['A."B c".d', "a.b(int)", " a . b ", "a.", '""', "1a", ""]},
    "quote_ident": {0: [*TEXTS, "select", "name", "user", "between", "a_1", "a$", "index"]},
    "array_fill": {"_int4": ["{2}", "{2,3}", "{}", "{0}", "{-1}", "{NULL}", "{{1}}"]},
    "-> ->> ? -": {(1, "text"): ["a", "c", "b", "n", ""]},
    "json_extract_path json_extract_path_text jsonb_extract_path jsonb_extract_path_text": {
        "text": ["a", "b", "1", "-1", ""]
    },
    "jsonb_set_lax": {
        4: ["use_json_null", "delete_key", "return_target", "raise_exception", "bogus"]
    },
}

# The values for parameters that take any type, with their types.
ANY = [
    ("text", "a b"), ("int4", "2"), ("bool", "true"), ("numeric", "1.50"), ("float8", "1e100"),
    ("float8", "NaN"), ("date", "2024-02-29"), ("timestamptz", TIMESTAMPS[0]),
    ("timestamp", TIMESTAMPS[5]), ("interval", "1 day"), ("bytea", "hello"), ("bpchar", "ab  "),
    ("_int4", "{{1,2},{3,NULL}}"), ("json", DOCUMENTS[2]), ("jsonb", DOCUMENTS[0]),
    ("inet", "10.0.0.1"), ("text", TEXTS[6]),
]
# The values for parameters of the type record, as expressions.
RECORDS = ["ROW(1, 'a b'::text)", "ROW(1, NULL::text)", "ROW(2, ''::text)"]
