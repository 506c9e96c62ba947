//! Binary secrets reach a container as files.

use std::fs::File;

use super::image;
use crate::common::{hedge::Demo, nodes::eventually, said};

#[test]
fn a_binary_secret_reaches_its_file_unchanged() {
    let manifest = format!("app = 'shop'\n[container]\nimage = '{}'\ncommand = 'httpd -f -h /www'\n", image("busybox"));
    let demo = Demo::isolated(3);
    let tenant = &demo.person;
    let set = |value: &[u8]| {
        let input = File::open(tenant.has("value", value)).unwrap();
        let output = said(tenant.command(&["secrets", "set", "shop", "KEY"]).stdin(input).output().unwrap());
        assert_eq!(output.code, 0, "{}", output.err);
        output.err
    };
    let file = || tenant.command(&["exec", "shop", "--", "cat", "/run/secrets/key"]).output().unwrap().stdout;
    let every_byte: Vec<u8> = (0..=255).chain(*b"\r\n").collect();

    tenant.has("bocage.toml", format!("{manifest}[container.secret_files]\nKEY = '/run/secrets/key'"));
    tenant.asks(&["deploy", "--no-wait"]);
    assert!(set(&every_byte).contains("cannot be an environment variable"));
    eventually("the file has every byte", || file() == every_byte);
    for (value, expected) in [(&b"text\n"[..], &b"text"[..]), (b"a\0b\n", b"a\0b\n")] {
        set(value);
        assert_eq!(file(), expected);
    }

    tenant.has("bocage.toml", manifest);
    tenant.asks(&["deploy"]);
    assert_eq!(tenant.types(&["exec", "shop", "--", "sh", "-c", "echo ${KEY-unset}"]).out, "unset\n");
    eventually("the log says why", || tenant.types(&["logs", "shop"]).out.contains("\"KEY\" is binary"));
}
