//! Files as people have them.

use super::*;

const CONFLUENT: &str = "\
# Required connection configs for Kafka producer, consumer, and admin
bootstrap.servers=SASL_SSL://k1.example.com:9092, k2.example.com
security.protocol=SASL_SSL
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username='KEY' \\
    password=\"hunter2 =\\u00e4;'\\\\\"\";
sasl.mechanism=PLAIN
ssl.endpoint.identification.algorithm=https
client.dns.lookup=use_all_dns_ips
session.timeout.ms=45000
acks=all
key.serializer=org.apache.kafka.common.serialization.StringSerializer
schema.registry.url=https://registry.example.com
basic.auth.user.info=KEY:hunter2
";

fn settings(file: impl AsRef<[u8]>) -> Result<Settings, String> {
    let settings = KafkaConfig::default().with(properties::parse(file.as_ref())?)?;
    settings.check().map(|()| settings)
}

#[test]
fn a_file_means_the_same_however_it_is_saved() {
    let wide = CONFLUENT.encode_utf16().flat_map(u16::to_le_bytes);
    let latin = CONFLUENT.replace("\\u00e4", "ä");
    let in_latin: Vec<_> = latin.chars().map(|sign| sign as u8).collect();
    assert!(settings(in_latin).is_err_and(|why| why.contains("UTF-8")));
    let files: [Vec<u8>; 7] = [
        CONFLUENT.into(),
        format!("\u{feff}{}", CONFLUENT.replace('\n', "\r\n")).into(),
        CONFLUENT.replace('\n', " \t\r  ").into(),
        CONFLUENT.replace("protocol=", "protocol : ").into(),
        CONFLUENT.replace("mechanism=", "mechanisms ").into(),
        [0xff, 0xfe].into_iter().chain(wide).collect(),
        latin.into(),
    ];
    for file in files {
        let Settings {
            common, ignored, ..
        } = settings(file).unwrap();
        for (name, value) in [
            (
                "bootstrap.servers",
                "k1.example.com:9092,k2.example.com:9092",
            ),
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanisms", "PLAIN"),
            ("sasl.username", "KEY"),
            ("sasl.password", "hunter2 =ä;'\""),
        ] {
            assert_eq!(common.get(name), Some(value));
        }
        assert!(common.get("ssl.ca.location").is_some());
        assert_eq!(ignored.len(), 4, "{ignored:?}");
    }
}

#[test]
fn the_names_of_librdkafka_work() {
    let file = "metadata.broker.list=[::1]:9093\nsecurity.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-512\n\
                sasl.username=app\nsasl.password=a\\b#c\\\npartitioner=consistent_random";
    let settings = settings(file).unwrap();
    assert_eq!(settings.common.get("sasl.password"), Some("a\\b#c\\"));
    assert_eq!(settings.partitioner, Partitioner::Crc32);
}

#[test]
fn what_cannot_work_is_refused_by_name_and_without_secrets() {
    for (line, words) in [
        ("acks=1", "`acks` must be `all`"),
        ("enable.idempotence=false", "`enable.idempotence`"),
        ("transactional.id=hunter2", "`transactional.id`"),
        ("partitioner.class=com.example.Own", "`partitioner.class`"),
        ("partitioner=random", "`partitioner`"),
        ("sasl.mechanism=AWS_MSK_IAM", "`sasl.mechanism`"),
        ("sasl.mechanism=OAUTHBEARER", "`user_file`"),
        (
            "sasl.jaas.config=Module required password=\"hunter2;",
            "quote",
        ),
        (
            "sasl.jaas.config=Module required password=hunter2;",
            "a username",
        ),
        ("  password=\"hunter2\";", "line 15"),
        ("hunter2", "line 15"),
        ("ssl.key.password=\\uhunter2", "line 15"),
        ("ssl.key.pasword=hunter2", "`ssl.key.pasword`"),
        ("security.protocol=", "`security.protocol`"),
        ("compression.type=hunter2", "`compression.type`"),
        (
            "ssl.truststore.location=Cargo.toml",
            "keytool -list -rfc -keystore Cargo.toml",
        ),
        ("ssl.ca.location=/nowhere", "ssl.ca.location"),
        ("bootstrap.servers=kafka://app:hunter2@k1", "takes no user"),
        ("bootstrap.servers=nats://k1:4222", "kafka://HOST:PORT"),
        ("bootstrap.servers=k1:hunter2", "kafka://HOST:PORT"),
        ("bootstrap.servers=", "`bootstrap.servers`"),
    ] {
        let why = settings(format!("{CONFLUENT}{line}")).err().expect(line);
        assert!(
            why.contains(words) && !why.contains("hunter2"),
            "{line}: {why}"
        );
    }
}
