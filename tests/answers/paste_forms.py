"""Writes a log in the forms in which people paste it. A log is a list of times and messages."""

import csv
import html
import io
import json
import textwrap
from datetime import timedelta, timezone


def iso(time):
    return time.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def millis(time):
    return round(time.timestamp() * 1000)


def line(time, message):
    return f"{time:%F %T},{time.microsecond // 1000:03} [main] INFO org.apache.kafka.Client - {message}"


def each(write):
    return lambda log: "\n".join(write(*entry) for entry in log)


def json_lines(write, **options):
    return each(lambda time, message: json.dumps(write(time, message), **options))


def document(write, enclose=list, **options):
    return lambda log: json.dumps(enclose([write(*entry) for entry in log]), **options)


def table(names, write, **options):
    def export(log):
        file = io.StringIO()
        csv.writer(file, **options).writerows([names, *(write(*entry) for entry in log)])
        return file.getvalue()

    return export


def wrap(form, width, **options):
    return lambda log: "\n".join(
        textwrap.fill(row, width, **options) for row in form(log).splitlines()
    )


def cut(form, width, trim=str):
    return lambda log: "\n".join(
        trim(row[start : start + width])
        for row in form(log).splitlines()
        for start in range(0, len(row), width)
    )


def prefix(pattern):
    return each(
        lambda time, message: pattern.format(time=time, iso=iso(time)) + line(time, message)
    )


def stamp(pattern):
    return each(lambda time, message: f"{time.strftime(pattern)} {message}")


def logstash(time, message):
    return {"message": message, "level": "INFO", "@timestamp": iso(time)}


def filebeat(time, message):
    return logstash(time, message) | {
        "log": {"offset": 98765},
        "event": {"original": line(time, message)},
    }


def zoned(time, message):
    zone = timezone(timedelta(hours=-5 if "Resetting" in message else 2))
    return logstash(time.astimezone(zone), message)


def docker_parts(time, message):
    text = json.dumps({"context": "x " * 8165} | logstash(time, message)) + "\n"
    return "\n".join(
        json.dumps({"log": part, "stream": "stdout", "time": iso(time)}, separators=(",", ":"))
        for part in (text[:16384], text[16384:])
    )


plain = each(line)
FORMS = {
    "plain": plain,
    "CRLF": lambda log: plain(log).replace("\n", "\r\n"),
    "twice": lambda log: f"{plain(log)}\n{plain(log)}",
    "shuffled": lambda log: plain(log[1::2] + log[::2]),
    "ticket": lambda log: f"Hello,\nwe saw this:\n```\n{plain(log)}\n```\nIs it bad?",
    "colours": lambda log: plain(log).replace("offset", "\x1b[01;31m\x1b[Koffset\x1b[m"),
    "Jira": lambda log: plain(log).replace("{", r"\{").replace("[", r"\["),
    "HTML": lambda log: html.escape(plain(log)).replace("=", "&#61;").replace("\n", "<br>"),
    "escaped string": lambda log: json.dumps(plain(log)),
    "line breaks lost": lambda log: plain(log).replace("\n", " "),
    "Spark's time": stamp("%y/%m/%d %T INFO Client:"),
    "time of day": stamp("%T.%f INFO"),
    "American time": stamp("%m/%d/%Y %I:%M:%S.%f %p"),
    "Tomcat's time": stamp("%d-%b-%Y %T.%f INFO"),
    "Kibana's page": stamp("%b %d, %Y @ %T.%f\n"),
    "logfmt": each(lambda time, message: f'ts={iso(time)} level=info msg="{message}"'),
    "logfmt with the time last": each(lambda time, message: f'msg="{message}" time={iso(time)}'),
    "Python dictionaries": each(lambda *entry: repr(logstash(*entry))),
    "java.util.logging": stamp("%b %d, %Y %I:%M:%S %p org.apache.kafka.Client poll\nINFO:"),
    "terminal codes": lambda log: plain(log).replace(
        "offset", "\x1b]0;title\x07\x1b[?25loffset\x1b(B\x1b[m"
    ),
    "tail": lambda log: f"==> app.log <==\n{plain(log)}",
    "Docker's parts": each(docker_parts),
    "CSV for Excel": lambda log: "sep=,\n" + FORMS["CSV"](log),
    "kubectl": prefix("[pod/app-0/main] {iso} "),
    "compose": prefix("\x1b[36mapp-1  |\x1b[0m "),
    "journalctl": prefix("{time:%b %d %T} node java[812]: "),
    "stern": prefix("app-7d9f8b6c5d-x2x4z main "),
    "grep": prefix("logs/app.log.1:17:"),
    "aws logs tail": prefix("{iso} ecs/app/0f3a "),
    "CRI": each(
        lambda time, message: (
            f"{iso(time)} stdout P {message[:70]}\n{iso(time)} stdout F {message[70:]}"
        )
    ),
    "wrapped": wrap(plain, 120),
    "wrapped with indent": wrap(plain, 80, subsequent_indent="    "),
    "mail": wrap(plain, 72, initial_indent="> > ", subsequent_indent="> > "),
    "wrapped compose": wrap(prefix("app-1  | "), 100),
    "terminal": cut(plain, 80),
    "indented terminal": lambda log: textwrap.indent(cut(plain, 80)(log), "    "),
    "terminal in a ticket": lambda log: (
        f"At 12:59:59 we saw {'this ' * 30}\n\n{cut(plain, 80)(log)}"
    ),
    "line numbers": stamp("17:%T.%f INFO"),
    "trimmed terminal": cut(plain, 97, str.rstrip),
    "JSON lines": json_lines(logstash),
    "JSON in a terminal": cut(json_lines(logstash), 80),
    "wrapped JSON": wrap(json_lines(logstash), 100),
    "JSON in compose": lambda log: textwrap.indent(json_lines(logstash)(log), "app-1  | "),
    "jq": json_lines(logstash, indent=2),
    "time zones": json_lines(zoned),
    "Gson": lambda log: json_lines(logstash)(log).replace("=", r"\u003d"),
    "array": document(logstash),
    "array of lines": document(line, indent=1),
    "unfinished array": lambda log: document(logstash)(log)[:-1] + ', {"mess',
    "unfinished pretty array": lambda log: document(logstash, indent=2)(log)[:-1],
    "unknown keys": document(lambda *entry: {"entry": line(*entry)}),
    "Docker": json_lines(
        lambda time, message: {"log": line(time, message) + "\n", "time": iso(time)}
    ),
    "JSON in Docker": json_lines(
        lambda *entry: {"log": json.dumps(logstash(*entry)), "stream": "stdout"}
    ),
    "Log4j": json_lines(
        lambda time, message: {
            "instant": {
                "epochSecond": int(time.timestamp()),
                "nanoOfSecond": time.microsecond * 1000,
            },
            "message": message,
        }
    ),
    "journald's JSON": json_lines(
        lambda time, message: {"MESSAGE": message, "__REALTIME_TIMESTAMP": f"{millis(time)}000"}
    ),
    "Elasticsearch": document(
        lambda *entry: {"_source": filebeat(*entry)}, lambda hits: {"hits": {"hits": hits}}
    ),
    "CloudWatch": document(
        lambda time, message: {"timestamp": millis(time), "message": message},
        lambda events: {"events": events},
        indent=4,
    ),
    "Logs Insights": document(
        lambda *entry: [{"field": name, "value": value} for name, value in logstash(*entry).items()]
    ),
    "Cloud Logging": document(
        lambda time, message: {"jsonPayload": {"message": message}, "timestamp": iso(time)}
    ),
    "Loki": document(
        lambda time, message: [f"{millis(time)}000000", message],
        lambda values: {"result": [{"values": values}]},
    ),
    "CSV": table(
        ["message", "@timestamp"], lambda time, message: [message, f"{time:%b %d, %Y @ %T.%f}"]
    ),
    "CSV of JSON": table(
        ["host", "_raw"], lambda *entry: ["node", json.dumps(logstash(*entry))], delimiter=";"
    ),
    "TSV": table(["Time", "Line"], lambda time, message: [iso(time), message], delimiter="\t"),
    "CSV without a header": table([], lambda time, message: [millis(time), message]),
}
