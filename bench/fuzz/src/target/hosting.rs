//! The parsers behind sites, containers, volumes and hostnames.

use std::{collections::BTreeMap, path::Path};

use bocage_blob::{Builder, Owner, Tree};
use bocage_container::exec::Frame;
use bocage_workload::{App, Service};
use futures::executor::block_on;

use super::Target;

type Seeds = Vec<(String, Vec<u8>)>;

const OWNER: Owner = Owner([1; 32]);

pub(super) const BACKUP: Target =
    target("backup", "backup targets, object names, key files and manifests", backup, backup_seeds);
pub(super) const BLOB: Target = target("blob", "tree manifests and batches of chunks", blob, blob_seeds);
pub(super) const BUCKET: Target =
    target("bucket", "bucket messages, policies, POST forms and access key ids", bucket, bucket_seeds);
pub(super) const COMPOSE: Target = target("compose", "compose files and their .env", compose, compose_seeds);
pub(super) const IMAGE: Target = target("image", "image references, configurations and layers", image, image_seeds);
pub(super) const RULES: Target =
    target("rules", "a site's _redirects and _headers", bocage_site::fuzz_rules, rules_seeds);
pub(super) const RUNNER: Target =
    target("runner", "app descriptions, user files and exec frames", runner, runner_seeds);
pub(super) const VOLUME: Target = Target {
    bytes_max: 32 << 10,
    ..target("volume", "volume messages, log entries and snapshots", bocage_volume::fuzz, volume_seeds)
};
pub(super) const WEB: Target = target(
    "web",
    "requests' and cached responses' headers, hostnames, addresses, invites and PEM files",
    web,
    web_seeds,
);

const fn target(name: &'static str, about: &'static str, run: fn(&[u8]), seeds: fn() -> Seeds) -> Target {
    Target { name, about, run, seeds, bytes_max: 16 << 10, heap: None }
}

fn named(seeds: &[(&str, &[u8])]) -> Seeds {
    seeds.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.to_vec())).collect()
}

fn backup(bytes: &[u8]) {
    let _ = bocage_backup::fuzz(bytes);
}

fn backup_seeds() -> Seeds {
    let seeds = named(&[
        ("target", b"s3://vault/shop"),
        ("endpoint", b"http://s3.example:9000"),
        ("name", b"backups/001800000000000-0123456789ab-01234567"),
        ("error", b"<Error><Code>NoSuchKey</Code></Error>"),
        ("listing", b"<ListBucketResult><Contents><Key>a</Key><Size>1</Size></Contents></ListBucketResult>"),
        ("lifecycle", b"<LifecycleConfiguration><Rule><Status>Enabled</Status></Rule></LifecycleConfiguration>"),
        ("keys", b"BOCAGEB\x01\x82\x82\x81AsAtX xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"),
        ("contents", b"\x82\x81\x84\xf6\x17@\x81\x84\x00\x17\x01Pchunk-identifier\xa1asPchunk-identifier"),
    ]);
    assert!(seeds.iter().all(|(_, bytes)| bocage_backup::fuzz(bytes)));
    seeds
}

fn blob(bytes: &[u8]) {
    let _ = bocage_blob::verify_batch(OWNER, bytes);
    if let Ok(tree) = Tree::decode(bytes) {
        assert_eq!(tree.encode(), bytes);
        assert!(tree.files().iter().all(|file| file.path.split('/').all(|part| !matches!(part, "" | "." | ".."))));
    }
}

fn blob_seeds() -> Seeds {
    let mut builder = Builder::new(OWNER);
    for path in ["a/b.html", "c"] {
        builder.add_bytes(path, path.into()).expect("the path is valid");
    }
    let local = builder.finish();
    let chunks: Vec<_> = local.tree().files().iter().map(|file| file.chunks[0].hash).collect();
    let batch = local.batches(&chunks).flatten().next().expect("there are chunks");
    named(&[("tree", &local.tree().encode()), ("batch", &batch)])
}

fn compose(bytes: &[u8]) {
    let path = Path::new("/nonexistent/compose.yaml");
    for bytes in [bytes, String::from_utf8_lossy(bytes).replace('\0', "").as_bytes()] {
        let _ = bocage_compose::parse_env(bytes, path, &BTreeMap::new());
        let mut input = bocage_compose::Input::new(path, BTreeMap::new());
        input.previous = Some(bocage_compose::Previous::default());
        match input.parse(bytes) {
            Ok(project) => {
                assert!(project.app.services.iter().all(|it| project.images.contains_key(&it.name)));
                if let Ok(layout) = project.layout(None) {
                    assert_eq!(layout.parts.iter().flat_map(|it| &it.services).count(), project.app.services.len());
                }
            }
            Err(error) => assert!(error.line > 0 && !error.help.is_empty(), "{error}"),
        }
    }
}

fn compose_seeds() -> Seeds {
    let yaml = "x-a: &a {image: 'nginx:${TAG:-1}', mem_limit: 1.5g}
services:
  web: {<<: *a, ports: ['80-81:80-81/tcp'], depends_on: [db], command: a 'b c'}
  db: {extends: {service: base}, volumes: ['data:/data:ro'], healthcheck: {test: 'true', interval: 1m30s}}
  base: *a
volumes: {data: }
x-bocage: {home: [FR]}";
    named(&[("yaml", yaml.as_bytes()), ("env", b"export A=1 # c\nB=\"${A:+${C-x}}\\n\"\nC='$$'")])
}

fn image(bytes: &[u8]) {
    let _ = (bocage_image::parse_config(bytes), bocage_image::scan_layer(bytes));
    let _ = String::from_utf8_lossy(bytes).parse::<bocage_image::Reference>();
}

fn image_seeds() -> Seeds {
    let (mut layer, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(1);
    layer.append_data(&mut header, "a/.wh.b".repeat(20), &b"x"[..]).expect("it is in memory");
    let config = br#"{"config":{"Env":["A=b"],"ExposedPorts":{"80/tcp":{}},"Healthcheck":{"Test":["CMD","a"]}}}"#;
    named(&[
        ("layer", &layer.into_inner().expect("it is in memory")),
        ("config", config),
        ("reference", b"localhost:5000/a/b:c"),
    ])
}

fn runner(bytes: &[u8]) {
    if let Ok(app) = App::decode(bytes) {
        assert_eq!(App::decode(&app.encode()), Ok(app));
    }
    let text = String::from_utf8_lossy(bytes);
    let _ = bocage_container::resolve_user(text.lines().next().unwrap_or_default(), &text, &text);
    let _ = block_on(Frame::read(&mut { bytes }));
}

fn runner_seeds() -> Seeds {
    let service = Service { name: "web".into(), command: Some(vec!["serve".into()]), ..Service::default() };
    let app = App { services: vec![service], ..App::default() }.encode();
    named(&[
        ("app", &app),
        ("users", b"app\napp:x:1:2::/home:/bin/sh\nstaff:x:3:app"),
        ("frame", &[2, 0, 0, 0, 4, 0, 80, 0, 24]),
    ])
}

fn rules_seeds() -> Seeds {
    named(&[
        ("splat", b"/old/%5Ca.test/?x=1\n/old* /:splat#top 302!\n/* /index.html 200"),
        ("query", b"/a/b?id=%2F%2Fc\r\n/:x/* id=:id https://b.test/:id/:x/:splat\r\n/a/* 200! Role=admin"),
        ("headers", b"https://a.test/b/c.js\nhttps://:host.test/*/*.js\n Link: </:splat>\n ! Vary\n Basic-Auth: a:b"),
        ("utf16", b"\xff\xfe/\0a\0\n\0/\0*\0 \0/\0b\0"),
    ])
}

fn volume_seeds() -> Seeds {
    bocage_volume::fuzz_seeds().into_iter().enumerate().map(|(number, seed)| (number.to_string(), seed)).collect()
}

fn web(bytes: &[u8]) {
    let text = &*String::from_utf8_lossy(bytes);
    let _ = (
        bocage_site::decode_path(text),
        bocage_site::AcceptEncoding::parse([text]),
        bocage_site::lists_etag(bytes, b"\"a\"", true),
    );
    assert!(
        bocage_site::parse_ranges(text, 1_000).into_iter().flatten().all(|it| it.start < it.end && it.end <= 1_000)
    );
    assert!(bocage_dns::hostname(text).into_iter().all(|name| name.is_ascii() && name.len() <= 253));
    let zone = bocage_dns::Zone { name: "mesh.test".into(), nameservers: Vec::new(), caa: Vec::new(), ttl: 5 };
    let mut records = bocage_dns::Records::new(&zone).expect("the zone is valid");
    let _ = records.add(text, "TXT", "text");
    for kind in ["A", "AAAA", "CAA", "CNAME", "MX", "SRV", "TXT"] {
        assert_eq!(records.add(kind, kind, text), records.add(kind, kind, text), "a repeated record changes nothing");
    }
    let _ = (bocage_node::transport::parse_addresses(text), bocage_node::hoster::Conditions::parse(bytes));
    let _ = bocage_node::public::invites::from_text::<bocage_node::public::invites::Access>("", text);
    let _ = bocage_tls::Identity::from_pem(bytes, bytes);
    let _ = (bocage_edge::internal::fuzz_cache_fields(bytes), bocage_protocol::internal::cache::Settings::parse(text));
    let _ = bocage_edge::internal::fuzz_sticky_cookie(bytes);
}

fn web_seeds() -> Seeds {
    named(&[
        ("path", b"/a%20b/../%C3%A9"),
        ("encodings", b"br;q=0.5, *;q=0"),
        ("sticky", b"a=b; bocage_instance=00c0ffee-7"),
        ("address", b"[2001:db8::1]:4001"),
        ("tags", b"W/\"b\", \"a\""),
        ("ranges", b"bytes=0-9, -5, 990-"),
        ("directives", b"max-age=5, private=\"a, b\", stale-if-error=9"),
        ("hostname", "https://Bücher.example./".as_bytes()),
        ("pem", b"-----BEGIN CERTIFICATE-----\nMAMCAQE=\n-----END CERTIFICATE-----\n"),
    ])
}

fn bucket(bytes: &[u8]) {
    let _ = bocage_s3::fuzz(bytes);
    if let Some(key) = bocage_node::hosting::buckets::keys::KeyId::parse(&String::from_utf8_lossy(bytes)) {
        assert!(!key.app.contains('.'), "a key id cannot name a hostname of another tenant");
    }
}

fn bucket_seeds() -> Seeds {
    let policy = br#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
        "Condition": {"StringNotLike": {"s3:prefix": "*a?c"}, "IpAddress": {"aws:SourceIp": "10.0.0.0/8"}},
        "Resource": "arn:aws:s3:::bucket/a*"}}"#;
    let form = b"--b\r\nContent-Disposition: form-data; name=\"AWSAccessKeyId\"\r\n\r\nBK\r\n\
        --b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a\"\r\n\r\n";
    let (id, check) = ([&b"\x58\x20"[..], &[7; 32]].concat(), b"\x48checksum");
    let segment =
        [&b"\x85\x01\x00"[..], &id, b"\x86", &id.repeat(6), b"\x81\x83", &id, b"\x01\x86", &check.repeat(6)].concat();
    let chunked = b"2\r\nab\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n";
    let signed = b"acl\nx-amz-date: 19700101T000000Z\nx-amz-content-sha256: 0\nauthorization: AWS4-HMAC-SHA256 \
        Credential=BK/19700101/US/s3/aws4_request,SignedHeaders=host,Signature=00";
    let end = br#"{"type":"end","missing":{"count":1,"versions":[{"bucket":"a","key":"b"}]}}"#;
    let mut archive = vec![0; 512];
    archive[..9].copy_from_slice(b"_end.json");
    archive[124..135].copy_from_slice(format!("{:011o}", end.len()).as_bytes());
    archive.extend(end);
    let mut seeds = named(&[
        ("archive", &archive),
        ("policy", policy),
        ("form", form),
        ("chunked", chunked),
        ("signed", signed),
        ("put", b"\x82\x00\x81\x41a"),
        ("page", b"\x82\x00\x81\x82\x41a\x41b"),
        ("segment", &segment),
    ]);
    assert!(seeds.iter().all(|(_, bytes)| bocage_s3::fuzz(bytes)));
    seeds.push(("key".into(), format!("BK{}PHOTOS", "A".repeat(62)).into()));
    seeds
}
