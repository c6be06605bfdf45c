"""client.properties and addresses are checked without a network, and no message shows a secret."""

import json
import pickle
import re
import ssl
from unittest import mock

import pytest

from pipeline.bronze.cluster import client
from pipeline.bronze.cluster.connection import Address, load_connection
from pipeline.bronze.cluster.login.files import MAX_BYTES
from pipeline.bronze.cluster.messages import Unreachable
from pipeline.model.errors import UsageError
from pipeline.model.installation import ROOT
from tests.lab.secured import KEY_PASSWORD, PASSWORD, write_stores

PLAIN = (
    "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=a.Module required "
)
OAUTH = (
    "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n"
    "sasl.oauthbearer.token.endpoint.url=https://login.invalid/token\n"
)
KEYS = f"security.protocol=SSL\nssl.keystore.password={PASSWORD}\nssl.keystore.location="
PROVIDERS = (
    "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider \n"
    "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n"
)
TRUST = "security.protocol=SSL\nssl.truststore.location="


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    folder = tmp_path_factory.mktemp("stores")
    write_stores(folder, "me")
    (folder / "cut.jks").write_bytes((folder / "me.jks").read_bytes()[:40])
    return folder


@pytest.fixture
def load(stores, monkeypatch):
    monkeypatch.chdir(stores)

    def load_text(text):
        (stores / "client.properties").write_text(text)
        return load_connection("kafka:9092", "client.properties")

    return load_text


@pytest.mark.parametrize(
    ("written", "password"),
    [('"a b;c=d"', "a b;c=d"), ("'a\"b'", 'a"b'), (r'"a\\"b\\\\"', 'a"b\\'), ("bare", "bare"), ('"${a:b}"', "${a:b}")],
)  # fmt: skip
def test_jaas_quoting(load, written, password):
    sasl = load(f"{PLAIN}\\\r\n  username = me password={written} ; \r\n").sasl
    assert sasl.options == {"username": "me", "password": password}


@pytest.mark.parametrize(
    ("written", "password"),
    [
        ('"a//b/*c*/"; // password="old"', "a//b/*c*/"),
        ('"new" /* it\'s not password="old" */;', "new"),
        (r'"a\\101\\60\\477\\8";', "aA0'78"),
    ],
)
def test_jaas_comments_and_octal_escapes(load, written, password):
    assert load(f"{PLAIN}username=me password={written}").sasl.options["password"] == password


def test_librdkafka_may_name_a_folder_or_the_certificates_of_the_system(load, tmp_path):
    setting = "security.protocol=SSL\nssl.ca.location="
    assert load(f"{setting}probe").tls.trusted is None
    trusted = load(f"{TRUST}me-trust.jks").tls.trusted
    (tmp_path / "ca.pem").write_text(trusted)
    with pytest.raises(UsageError, match="openssl rehash"):
        load(f"{setting}{tmp_path}")
    (tmp_path / "0a1b2c3d.0").symlink_to("ca.pem")
    assert load(f"{setting}{tmp_path}").tls.trusted == trusted


def test_config_providers(load, stores, monkeypatch):
    monkeypatch.setenv("KAFKA_USER", "me")
    (stores / "secrets").write_text(f"key={PASSWORD}")
    connection = load(
        PLAIN + 'username="${env:KAFKA_USER}" password="${file:secrets:key}";\n'
        "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
        "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider"
    )
    assert connection.sasl.options == {"username": "me", "password": PASSWORD}
    assert PASSWORD not in repr(connection)


def test_a_certificate_of_an_unknown_version_is_refused(load, stores):
    tls = load(f"{TRUST}me-trust.jks").tls
    certificate = ssl.PEM_cert_to_DER_cert(tls.trusted)
    version_field = bytes.fromhex("a0030201")
    damaged = certificate.replace(version_field + b"\x02", version_field + b"\x07", 1)
    (stores / "damaged.pem").write_text(ssl.DER_cert_to_PEM_cert(damaged))
    with pytest.raises(UsageError, match=r"ssl\.truststore\.location cannot be opened"):
        load(f"{TRUST}damaged.pem")


def test_stores_travel_with_the_connection(load):
    connection = load(f"{TRUST}me-trust.jks\n{KEYS}me.jks\nssl.key.password={KEY_PASSWORD}")
    assert (
        pickle.loads(pickle.dumps(connection)).tls.build_context().cert_store_stats()["x509"] == 1
    )
    assert "BEGIN" not in repr(connection)


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (f'{PLAIN}password="{PASSWORD}";', "username"),
        (f'{PLAIN}username=me password="{PASSWORD};', "sasl.jaas.config.*MODULE"),
        (f"x=\\u{PASSWORD}", r"\\u"),
        ("security.protocol=TLS", "security.protocol.*SASL_PLAINTEXT"),
        ("security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI", "sasl.mechanism.*SCRAM-SHA-256"),
        ("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER", "token.endpoint.url"),
        (
            f"{OAUTH}sasl.oauthbearer.assertion.private.key.passphrase={PASSWORD}",
            "sasl.oauthbearer.assertion",
        ),
        (
            f'{OAUTH}sasl.jaas.config=a.Module required oauth.client.assertion="{PASSWORD}";',
            "sasl.oauthbearer.assertion",
        ),
        (OAUTH, "sasl.jaas.config.*clientId.*clientSecret"),
        ("request.timeout.ms=soon", "request.timeout.ms"),
        (f"{TRUST}absent.jks", "absent.jks"),
        (f"{TRUST}cut.jks", "ssl.truststore.location.*JKS"),
        (f"{TRUST}me-trust.jks\nssl.truststore.password={PASSWORD}x", "ssl.truststore.password"),
        (f"{TRUST}me-trust.p12\nssl.truststore.password={PASSWORD}x", "ssl.truststore.password"),
        (f"{KEYS}me.jks", "ssl.key.password"),
        (f"{KEYS}me.pem", "ssl.key.password"),
        (f"{KEYS}me.key", "ssl.keystore.location"),
        (f"{KEYS}me-trust.p12", "ssl.keystore.location"),
    ],
)
def test_a_mistake_is_named_without_its_secret(load, text, name):
    with pytest.raises(UsageError, match=f"^client.properties: .*{name}") as raised:
        load(text)
    assert PASSWORD not in str(raised.value)


def test_addresses():
    connection = load_connection("SSL://a:1, [::1]:2", None, ["a:1=b:3,a=c"])
    assert connection.bootstrap_server == "a:1,[::1]:2"
    mapped = [connection.map_address(Address(*pair)) for pair in (("a", 1), ("a", 5), ("d", 1))]
    assert mapped == [("b", 3), ("c", 5), ("d", 1)]
    for wrong in ("kafka", "kafka:99999", "a:1;b:2", ",", f"me:{PASSWORD}@kafka:9092"):
        with pytest.raises(UsageError, match="--bootstrap-server") as raised:
            load_connection(wrong)
        assert PASSWORD not in str(raised.value)


@pytest.mark.parametrize(
    ("options", "setting", "secret", "form"),
    [
        ('scope=" "', "false", b"a+ *~", {}),
        (
            'scope="read " oauth.audience=kafka',
            "TRUE",
            b"a%2B+*%7E",
            {"scope": "read", "audience": "kafka"},
        ),
    ],
)
def test_a_token_is_requested_as_the_java_client_does(load, options, setting, secret, form):
    jaas = f'sasl.jaas.config=a.Module required clientId=" me" clientSecret="a+ *~" {options};'
    sasl = load(f"{OAUTH}{jaas}\nsasl.oauthbearer.header.urlencode={setting}").sasl
    with mock.patch("requests.Session.post") as post:
        post.return_value.status_code = 200
        sasl.fetch_token()
    assert post.call_args.kwargs["auth"] == (b"me", secret)
    assert post.call_args.kwargs["data"] == {"grant_type": "client_credentials"} | form


@pytest.mark.parametrize(
    ("host", "region"),
    [
        ("b-1.kafka.eu-west-1.amazonaws.com", "eu-west-1"),
        ("b-1.my-shop-1.kafka.cn-north-1.amazonaws.com.cn", "cn-north-1"),
        ("vpce-1.vpce-svc-2.us-gov-west-1.vpce.amazonaws.com", "us-gov-west-1"),
        ("ec2-1.compute-1.amazonaws.com", "eu-north-1"),
        ("kafka.example", "eu-north-1"),
    ],
)
def test_an_msk_login_is_signed_for_the_region_of_the_broker(
    load, monkeypatch, tmp_path, host, region
):
    monkeypatch.setenv("AWS_REGION", "eu-north-1")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "none"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "none"))
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "testing")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", PASSWORD)
    sasl = load("security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM").sasl
    message = client._start_mechanism(sasl, host).auth_bytes()
    assert f"/{region}/kafka-cluster/" in json.loads(message)["x-amz-credential"]


def test_one_module_imports_kafka_python():
    files = [file for package in ("jobs", "pipeline") for file in (ROOT / package).rglob("*.py")]
    imports = re.compile(r"^\s*(from|import) kafka\b", re.MULTILINE)
    assert [file.name for file in files if imports.search(file.read_text())] == ["client.py"]


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be"])
def test_utf_16_does_not_mean_plaintext(tmp_path, encoding):
    (tmp_path / "saved").write_text("security.protocol=SSL\r\n", encoding)
    with pytest.raises(UsageError, match="UTF-16"):
        load_connection("kafka:9092", str(tmp_path / "saved"))


@pytest.mark.parametrize(
    "written", ["${file:secrets:key}", "${dir:.:secret}", r"Gr\u00fc\u00dfe-\u00e0\u00a0"]
)
def test_values_are_decoded_and_trimmed_as_kafka_does(load, stores, written):
    value = "Grüße-à\xa0"
    (stores / "secrets").write_text(f"key={value} \n", "utf-8")
    (stores / "secret").write_text(f"{value}\n", "utf-8")
    assert load(f"{PROVIDERS}client.id={written} ").client_id == value


def test_the_properties_themselves_are_latin_1(tmp_path):
    (tmp_path / "saved").write_text("client.id=Grüße", "latin-1")
    assert load_connection("kafka:9092", str(tmp_path / "saved")).client_id == "Grüße"


def test_every_file_has_a_size_limit(load, stores):
    with (stores / "huge").open("wb") as file:
        file.truncate(MAX_BYTES + 1)
    limit = f"{MAX_BYTES:,}"
    with pytest.raises(UsageError, match=limit):
        load_connection("kafka:9092", "huge")
    for text in (f"{TRUST}huge", f"{KEYS}huge", "a=${file:huge:key}", "a=${dir:.:huge}"):
        with pytest.raises(UsageError, match=limit):
            load(PROVIDERS + text)
    sasl = load(f"{OAUTH}sasl.oauthbearer.token.endpoint.url={(stores / 'huge').as_uri()}").sasl
    with pytest.raises(UsageError, match=limit):
        sasl.fetch_token()


@pytest.mark.parametrize(
    ("text", "part"),
    [
        (f"kafka.security.protocol=SSL\nkafka.ssl.key.password={PASSWORD}", "'kafka.'"),
        ("spring.kafka.properties.security.protocol=SSL", "'spring.kafka.properties.'"),
        (f'KafkaClient {{\n a.PlainLoginModule required\n password="{PASSWORD}";\n}};', "JAAS"),
        ("KAFKA_SECURITY_PROTOCOL=SSL", "security.protocol="),
        ("sasl.mechanism=PLAIN", "security.protocol"),
    ],
)
def test_a_failed_connection_says_why_the_file_had_no_effect(load, text, part):
    with (
        mock.patch("socket.create_connection", side_effect=ConnectionResetError),
        mock.patch.object(client, "CONTACT_PATIENCE_S", 0),
        pytest.raises(Unreachable) as raised,
    ):
        client.Client(load(text)).read_metadata()
    assert part in str(raised.value)
    assert PASSWORD not in str(raised.value)
    assert not load(f"{text}\nsecurity.protocol=PLAINTEXT").ignored_login


def test_a_long_token_without_its_closing_quote_is_refused(tmp_path):
    """A search for an option that began at each of its letters would take hours."""
    path = tmp_path / "client.properties"
    path.write_text(f'{PLAIN}username="me" password="{"a" * 500_000};')
    with pytest.raises(UsageError, match=r"sasl\.jaas\.config"):
        load_connection("broker.invalid:9092", str(path))
