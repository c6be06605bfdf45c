"""Compiles Protobuf schemas, also in the forms that a Confluent Schema Registry serves and protoc refuses."""

import base64
import re
import subprocess
import sys
import tempfile
from functools import lru_cache
from importlib import resources
from pathlib import Path

Texts = tuple[tuple[str, str], ...]
"""The names and texts of the files that a schema imports, and then its own."""

_META = "confluent/meta.proto"
_CONFLUENT_FILES = {
    _META: """package confluent;
        import "google/protobuf/descriptor.proto";
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        message Meta {
            string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4;
        }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }""",
    "confluent/type/decimal.proto": """package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "confluent/type/variant.proto": """package confluent.type;
        message Variant { bytes metadata = 1; bytes value = 2; }""",
    "confluent/types/decimal.proto": 'import public "confluent/type/decimal.proto";',
}
"""Serializers leave these and `google/type` out of a schema's references (`skip.known.types`)."""
_IMPORT = re.compile(r"""\bimport\s+(?:public\s+|weak\s+)?["']([^"'\n]+)["']""")
_MAP_ENTRY = re.compile(r"\boption\s+map_entry\s*=\s*\w+\s*;")
_USES_META = re.compile(r"\(\s*\.?confluent\.\w+_meta\s*\)")


def read_texts(file: Path) -> Texts:
    """Reads a `.proto` file and its imports. Their names may start at any folder above the file."""
    texts: dict[str, str] = {}

    def add(name: str, path: Path) -> None:
        texts[name] = path.read_text(encoding="utf-8-sig", errors="replace")
        for imported in _IMPORT.findall(texts[name]):
            places = (root / imported for root in file.absolute().parents)
            if imported not in texts and (place := next(filter(Path.is_file, places), None)):
                add(imported, place)

    add(file.name, file)
    return tuple(reversed(texts.items()))


def is_descriptor(text: str) -> bool:
    """Confluent's Python serializer registers a descriptor in Base64, and some registries return it unchanged."""
    from google.protobuf import descriptor_pb2
    from google.protobuf.message import DecodeError

    try:
        content = base64.b64decode(text.strip(), validate=True)
        return bool(descriptor_pb2.FileDescriptorProto.FromString(content).ListFields())
    except DecodeError, ValueError:
        return False


@lru_cache(maxsize=64)
def compile_texts(texts: Texts) -> bytes:
    """Returns a `FileDescriptorSet` whose last file is the schema. Raises `ValueError` with protoc's first error."""
    files = _read_known_files() | dict(texts)
    compiled = {name: files.pop(name) for name, text in texts if is_descriptor(text)}
    schema_name, _ = texts[-1]
    with (
        tempfile.TemporaryDirectory() as folder,
        tempfile.NamedTemporaryFile() as descriptors,
        tempfile.NamedTemporaryFile() as output,
    ):
        Path(descriptors.name).write_bytes(_build_descriptor_set(compiled))
        for name, text in files.items():
            if Path(name).is_absolute() or ".." in Path(name).parts:
                raise ValueError("the name of a reference leads out of its folder")
            Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, name).write_text(_adapt(text), encoding="utf-8")
        command = [sys.executable, "-P", "-m", "grpc_tools.protoc", "--include_imports", "-I."]
        command += [f"--descriptor_set_in={descriptors.name}", f"-o{output.name}"]
        command.append(schema_name if schema_name in compiled else f"./{schema_name}")
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        if done.returncode:
            mistake = re.search(r"^\S+\.proto:(?!.*: warning: ).*", done.stderr, re.MULTILINE)
            raise ValueError(
                mistake[0] if mistake else f"protoc ended with exit code {done.returncode}"
            )
        return output.read()


def _build_descriptor_set(texts: dict[str, str]) -> bytes:
    """Decodes descriptors from Base64, and gives each the name by which it is imported."""
    from google.protobuf import descriptor_pb2

    descriptors = descriptor_pb2.FileDescriptorSet()
    for name, text in texts.items():
        file = descriptors.file.add()
        file.ParseFromString(base64.b64decode(text))
        file.name = name
    return bytes(descriptors.SerializeToString())


def _read_known_files() -> dict[str, str]:
    google_files = {
        f"google/type/{file.name}": file.read_text(encoding="utf-8")
        for file in resources.files("google.type").iterdir()
        if file.name.endswith(".proto")
    }
    return google_files | {
        name: f'syntax = "proto3"; {text}' for name, text in _CONFLUENT_FILES.items()
    }


def _adapt(text: str) -> str:
    """Changes a text so that protoc accepts it. The encoding of its messages stays the same.

    The registry prints the map of a generated class as a nested message with the option `map_entry`. Without the
    option, that is a list of pairs. The registry also accepts Confluent's options without their import.
    """
    if _USES_META.search(text) and _META not in _IMPORT.findall(text):
        text += f'\nimport "{_META}";'
    return _MAP_ENTRY.sub("", text)
