"""Reads files of sends as people save them, or says what is wrong without quoting a value."""

import gzip
import json
from datetime import UTC, datetime

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from pipeline.applications.by_id.read.sends import file_formats
from pipeline.applications.by_id.read.sends.files import (
    LINE,
    UnreadableSends,
    read_other_columns,
    read_sends_file,
)

TIME_MS = 1_741_064_767_123
TIME = "2025-03-04T05:06:07.123Z"
CLEAN = f"id,time,offset,outcome\n007,{TIME},5,acknowledged\nsecret-ë,{TIME},,failed\n"
SENDS = [
    {"id": "007", "time": TIME_MS, "offset": 5, "outcome": "acknowledged"},
    {"id": "secret-ë", "time": TIME_MS, "offset": None, "outcome": "failed"},
]
DECLARED = {
    "columns": ["id"],
    "time_column": "time",
    "number_columns": ["offset"],
    "outcome_column": "outcome",
    "is_verifiable_producer": False,
}
ONLY_IDS = {"time_column": None, "number_columns": [], "outcome_column": None}


def read_whole(path, **declared):
    *pieces, last = read_sends_file(path, **declared)
    pieces = pieces or [last]
    return last._replace(
        rows=pa.concat_tables(piece.rows for piece in pieces),
        with_spaces=pa.concat_tables(piece.with_spaces for piece in pieces),
        has_time_zone=all(piece.has_time_zone for piece in pieces),
    )


@pytest.fixture
def read(tmp_path):
    def read(content, name="sent.csv", **changes):
        (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return read_whole(str(tmp_path / name), **DECLARED | changes)

    return read


def list_sends(file):
    return file.rows.drop_columns(LINE).to_pylist()


def write_json(rows):
    return "".join(f"{json.dumps(row)}\n" for row in rows)


FORMS = {
    "clean": (CLEAN, [2, 3]),
    "semicolons": (CLEAN.replace(",", ";"), [2, 3]),
    "tabs": (CLEAN.replace(",", "\t"), [2, 3]),
    "byte order mark": (CLEAN.encode("utf-8-sig"), [2, 3]),
    "UTF-16": (CLEAN.replace("\n", "\r\n").encode("utf-16"), [2, 3]),
    "letter case": (CLEAN.replace("id,time", "ID,Time").replace("failed", "FAILED"), [2, 3]),
    "spaces": (CLEAN.replace(",", " , "), [2, 3]),
    "quotes after spaces": (CLEAN.replace(",failed", ', "failed"'), [2, 3]),
    "empty rows": (CLEAN.replace("\n", "\n\n,,,\n  \n"), [5, 9]),
    "title": (f'Sends, "by id"\n\n{CLEAN}', [4, 5]),
    "count of psql": (f"{CLEAN}(2 rows)\n", [2, 3]),
    "joined files": (CLEAN.replace("secret", "id,time,offset,outcome\nsecret"), [2, 4]),
    "numbers of pandas": (CLEAN.replace(",5,", ",5.0,").replace(",,", ",NaN,"), [2, 3]),
    "negative offset": (CLEAN.replace(",,", ",-1001,"), [2, 3]),
    "lines in a payload": (CLEAN.replace("\n", ",x\n").replace("ged,x", 'ged,"{\n\n}"'), [2, 5]),
    "Latin-1 elsewhere": (CLEAN.encode().replace(b"\n", b",\xe9\n"), [2, 3]),
}


@pytest.mark.parametrize("form", FORMS)
def test_a_saved_file_gives_the_sends_of_a_clean_one_with_their_lines(read, form):
    content, lines = FORMS[form]
    file = read(content)
    assert (list_sends(file), file.has_time_zone) == (SENDS, True)
    assert file.rows[LINE].to_pylist() == lines


def test_lines_are_counted_across_pieces(read, monkeypatch):
    monkeypatch.setattr(file_formats, "_PIECE_BYTES", 64)
    rows = "".join(f'{number},"a\nb"\n \n' for number in range(100))
    file = read(f"id,note\n{rows}", **ONLY_IDS)
    assert file.rows[LINE].to_pylist() == list(range(2, 302, 3))
    with pytest.raises(UnreadableSends, match="line 302"):
        read(f"id,note\n{rows}secret\n{rows}", **ONLY_IDS)
    file = read("".join(f'{{"id": {number}}}\n\n' for number in range(100)), "a.jsonl", **ONLY_IDS)
    assert file.rows.to_pylist() == [{"id": str(n), LINE: 2 * n + 1} for n in range(100)]


def test_other_formats_give_the_same_sends(read, tmp_path):
    assert list_sends(read(gzip.compress(CLEAN.encode()), "sent.CSV.gz")) == SENDS
    assert list_sends(read(write_json(SENDS).encode("utf-16"), "sent.jsonl")) == SENDS
    mixed = [SENDS[0] | {"offset": "5", "time": TIME}, SENDS[1]]
    assert list_sends(read(write_json(mixed), "sent.jsonl")) == SENDS
    rows = [send | {"time": datetime.fromtimestamp(TIME_MS / 1000, UTC)} for send in SENDS]
    pq.write_to_dataset(pa.Table.from_pylist(rows), tmp_path / "sent.parquet")
    assert list_sends(read_whole(str(tmp_path / "sent.parquet"), **DECLARED)) == SENDS


@pytest.mark.parametrize("other_id", [8, "8"])
def test_a_nested_id_keeps_its_digits(read, other_id):
    rows = [{"order": {"ID": 2**62 + 1}}, {"order": {"ID": other_id}}]
    file = read(write_json(rows), "sent.jsonl", columns=["order.id"], **ONLY_IDS)
    assert file.rows["order.id"].to_pylist() == [str(2**62 + 1), "8"]


def test_only_in_csv_an_id_loses_its_spaces(read):
    file = read("id,n\n a ,1\n ,2\nb,3\n", **ONLY_IDS)
    assert file.rows["id"].to_pylist() == ["a", "b"]
    assert file.with_spaces["id"].to_pylist() == [" a ", "b"]
    rows = [{"id": " a ", "topic": " t "}, {"id": " ", "topic": "t"}]
    file = read(write_json(rows), "sent.jsonl", topic_column="topic", **ONLY_IDS)
    assert list_sends(file) == [{"id": " a ", "topic": "t"}, {"id": None, "topic": "t"}]


def test_a_count_below_a_single_column_is_no_send(read):
    assert list_sends(read("id\na\n(1 row)\n", **ONLY_IDS)) == [{"id": "a"}]


@pytest.mark.parametrize("hidden_count", [0, 200])
def test_a_stray_quote_hides_no_rows(read, hidden_count):
    row = "a,0,5,acknowledged,{}\n".format
    rows = [row('"5 inch'), *[row("")] * hidden_count, row('a "b" c'), row("")]
    with pytest.raises(UnreadableSends, match="quote in line 2"):
        read("id,partition,offset,outcome,note\n" + "".join(rows), **ONLY_IDS)


def test_an_address_may_have_two_lines_and_a_comma(read):
    file = read('id,address\na,"1 Main St\nSpringfield, IL"\nb,\n', **ONLY_IDS)
    assert list_sends(file) == [{"id": "a"}, {"id": "b"}]


def test_a_word_for_a_missing_value_is_no_id(read):
    assert read(CLEAN.replace("007", "NULL")).rows["id"].to_pylist() == [None, "secret-ë"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_last_line_without_its_end_may_be_half_written(read, encoding):
    assert read(CLEAN.encode(encoding)).unfinished_line is None
    assert read(CLEAN.rstrip().encode(encoding)).unfinished_line == 3


def test_the_first_row_of_a_file_without_a_header_is_not_quoted(read):
    with pytest.raises(UnreadableSends) as error:
        read("Erika Muster,Lindenweg\nMax Muster,Ahornweg\n")
    assert "header" in str(error.value)
    assert "Muster" not in str(error.value)


def test_a_header_alone_has_no_sends_and_the_usual_types(read):
    rows = read("id,time,offset,outcome").rows
    assert (len(rows), rows.schema) == (0, read(CLEAN).rows.schema)


@pytest.mark.parametrize(
    ("time", "has_zone"),
    [
        ("2025-03-04 05:06:07.123456+00", True),
        ("2025-03-04T10:36:07.123+0530", True),
        ("2025-03-04 00:06:07,123 -05:00", True),
        ("2025-03-04T06:06:07.123+01:00[Europe/Berlin]", True),
        ("2025/03/04 05:06:07.123456789 UTC", True),
        ("1741064767.123", True),
        ("1741064767123", True),
        ("1741064767123456", True),
        ("1741064767123456789", True),
        ("2025-03-04 05:06:07.123", False),
    ],
)
def test_spellings_of_a_time(read, time, has_zone):
    file = read(f'id,time\na,{TIME}\nb,"{time}"\nc,\n', **ONLY_IDS | {"time_column": "time"})
    assert file.rows["time"].to_pylist() == [TIME_MS, TIME_MS, None]
    assert file.has_time_zone == has_zone


def test_a_timestamp_of_parquet_may_lack_a_zone(tmp_path):
    times = pa.array([TIME_MS] * 2, pa.timestamp("ms"))
    pq.write_table(pa.Table.from_pylist(SENDS).set_column(1, "time", times), tmp_path / "a.parquet")
    assert not read_whole(str(tmp_path / "a.parquet"), **DECLARED).has_time_zone


@pytest.mark.parametrize(
    ("content", "names"),
    [
        (CLEAN.replace("id,", "key,"), ["id", "key, time, offset, outcome"]),
        ("Export\n" + CLEAN.replace("id,", "key,").replace(",", ";"), ["key, time, offset"]),
        (CLEAN.partition("\n")[2].replace("007", "secret"), ["id"]),
        (CLEAN.replace("\n", ",id\n"), ["id"]),
        (CLEAN.replace(",failed", ""), ["line 3", "line 1"]),
        (CLEAN.replace("failed", "secret"), ["line 3", "outcome"]),
        (CLEAN.replace(",,", ",secret,"), ["line 3", "offset"]),
        (CLEAN.replace(",5,", ",5.5,"), ["line 2", "offset"]),
        (CLEAN.replace("007", "1.23457E+11"), ["line 2", "id"]),
        (CLEAN.replace("007", "1.23e+11"), ["line 2", "id"]),
        (CLEAN.encode("latin-1"), ["line 3", "UTF-8"]),
        (CLEAN.replace("\n", ",x\n").replace("ged,x", 'ged,"x'), ["line 2"]),
        *(
            (CLEAN.replace(f"ë,{TIME}", f"ë,{time}"), ["line 3", "time"])
            for time in (
                "03/04/2025 05:06:07",
                "2025-03-04",
                "2025-02-30 05:06:07Z",
                "2025-03-04 05:06:07 CST",
                "20250304050607",
                "45720.2",
                "1.74106E+12",
            )
        ),
        ("", []),
    ],
)
def test_a_message_names_the_file_and_the_place_but_no_value(read, content, names):
    with pytest.raises(UnreadableSends) as error:
        read(content)
    assert "sent.csv" in str(error.value)
    assert all(name in error.value.problem for name in names)
    assert "secret" not in error.value.problem


@pytest.mark.parametrize(
    ("name", "content", "hint"),
    [
        ("a.jsonl", write_json(SENDS)[:-5], "line 2"),
        pytest.param(
            "a.jsonl",
            write_json(SENDS) + '{"a":' * 5000 + "1" + "}" * 5000,
            "500 levels of objects in line 3",
            id="deep",
        ),
        ("a.jsonl", write_json(SENDS).replace('"id"', '"key"'), "key, time"),
        ("a.json", json.dumps(SENDS), "jq"),
        ("a.parquet", CLEAN, "format"),
        ("a.xlsx", CLEAN, ".csv"),
    ],
)
def test_a_file_of_another_format_is_refused(read, name, content, hint):
    with pytest.raises(UnreadableSends) as error:
        read(content, name)
    assert hint in error.value.problem
    assert "secret" not in error.value.problem


def test_a_missing_file_is_named(tmp_path):
    with pytest.raises(UnreadableSends, match=r"missing\.csv"):
        read_whole(str(tmp_path / "missing.csv"), **DECLARED)


def test_the_output_of_kafkas_tool_among_its_log(read):
    event = {"timestamp": TIME_MS, "key": None, "topic": "t"}
    success = event | {"name": "producer_send_success", "value": "0", "partition": 1, "offset": 9}
    failure = event | {"name": "producer_send_error", "value": "1", "message": "timed out"}
    text = (
        f'{{"name":"startup_complete"}}\n{json.dumps(success)}\n[WARN] Disconnected {{1}}\n'
        f"producer-1 | {json.dumps(failure)}\n"
    )
    same = {"topic": "t", "time": TIME_MS}
    assert read(text, "out.log", is_verifiable_producer=True).rows.to_pylist() == [
        same | {"value": "0", "partition": 1, "offset": 9, "outcome": "acknowledged", LINE: 2},
        same | {"value": "1", "partition": None, "offset": None, "outcome": "unknown", LINE: 4},
    ]
    for wrong, hint in {text[:-9]: "line 4", CLEAN: "producer_send_success"}.items():
        with pytest.raises(UnreadableSends, match=hint):
            read(wrong, is_verifiable_producer=True)


@pytest.mark.parametrize(
    ("name", "content", "rest"),
    [
        ("sent.csv", 'Title\nID;payload;\na;"1\n2";\n\nb; 3 ;\n', {"payload": " 3 ", LINE: 6}),
        (
            "sent.jsonl",
            '{"id": "a"}\n{"id": "b", "n": 1.10}\n',
            {"_json": '{"id": "b", "n": 1.10}', LINE: 2},
        ),
        (
            "sent.parquet",
            pa.table({"Id": ["a", "b"], "payload": [b"1", b"2"]}),
            {"payload": b"2", LINE: 2},
        ),
        ("sent.csv", "id\na\nb\n", None),
    ],
)
def test_the_rest_of_a_row_is_found_by_its_line(read, tmp_path, name, content, rest):
    if isinstance(content, pa.Table):
        pq.write_table(content, tmp_path / name)
        content = (tmp_path / name).read_bytes()
    _, send = read(content, name, **ONLY_IDS).rows.to_pylist()
    others = read_other_columns(str(tmp_path / name), ["id"], [send[LINE]])
    assert (others and others.to_pylist()) == (rest and [rest])
