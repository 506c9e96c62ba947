//! Targets, and the errors for a scripted service's answers.
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use super::*;

const HANG_UP: u16 = 0;
pub(super) const STALL: u16 = 1;

async fn put(answers: &[(u16, &str)]) -> (Result<()>, Vec<String>) {
    puts(1, answers).await
}

/// Writes `count` times, and also returns the heads of the requests. The last answer repeats.
pub(super) async fn puts(count: usize, answers: &[(u16, &str)]) -> (Result<()>, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let variables = format!("AWS_ENDPOINT=http://{} AWS_SESSION_TOKEN=the-token", listener.local_addr().unwrap());
    let (repository, mut heads) = (connect("s3://vault/my shop", &variables), Vec::new());
    let serve = async {
        loop {
            let (mut socket, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while socket.read_line(&mut head).await.unwrap() > 2 {}
            socket.read_u8().await.unwrap();
            let (status, body) = answers[heads.len().min(answers.len() - 1)];
            heads.push(head);
            if status == STALL {
                socket.read_u8().await.unwrap_err();
            } else if status != HANG_UP {
                let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"1\"\r\n\r\n{body}");
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        }
    };
    let write = async {
        for _ in 0..count {
            repository.store.put("object", vec![1].into()).await?;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = write => result,
        never = serve => never,
    };
    (result, heads)
}

#[tokio::test]
async fn rejections_become_short_errors() {
    for (status, body, expected) in [
        (403, "<Code>AccessDenied</Code><Message>the-key</Message>", "access denied (AccessDenied)"),
        (400, "<Code>ExpiredToken</Code>", "access denied (ExpiredToken)"),
        (403, "<Code>RequestTimeTooSkewed</Code>", "answered 403 RequestTimeTooSkewed"),
        (403, "<Code>AccessDenied</Code><Message>Bucket size quota is reached</Message>", "is full"),
        (507, "", "is full"),
        (404, "<Code>NoSuchBucket</Code>", "bucket vault does not exist"),
        (400, "<Code>AuthorizationHeaderMalformed</Code><Region>eu</Region>", "not in region us-east-1 but in eu"),
        (404, "<html>\n</html>", "answered 404 Not Found"),
    ] {
        let (result, requests) = put(&[(status, body)]).await;
        let message = result.unwrap_err().to_string();
        assert!(message.contains(expected) && !message.contains(['<', '\n']) && !message.contains("the-"), "{message}");
        assert_eq!(requests.len(), 1);
    }
}

#[tokio::test]
async fn transient_failures_are_retried_but_not_for_ever() {
    for status in [HANG_UP, 503] {
        let (result, requests) = put(&[(status, ""), (200, "")]).await;
        assert_eq!(result, Ok(()));
        assert!(requests[1].starts_with("PUT /vault/my%20shop/object ") && requests[1].contains("the-token"));
    }
    assert!(matches!(put(&[(HANG_UP, "")]).await.0, Err(Error::Unreachable { .. })));
}

#[tokio::test]
async fn a_bucket_with_object_lock_gets_checksums() {
    let demand = "<Message>Content-MD5 OR x-amz-checksum- HTTP header is required</Message>";
    let (result, requests) = put(&[(400, demand), (200, "")]).await;
    assert_eq!(result, Ok(()));
    assert!(requests.iter().map(|head| head.contains("x-amz-checksum-sha256")).eq([false, true]));
}

#[test]
fn targets_are_parsed_as_people_type_them() {
    for (url, variables, expected) in [
        ("s3://vault/", "AWS_REGION= AWS_DEFAULT_REGION=eu-west-3", "s3://vault at https://s3.eu-west-3.amazonaws.com"),
        (" S3://vault//a b/é/ ", "AWS_ENDPOINT=s3.example:9000/", "s3://vault/a b/é at https://s3.example:9000"),
        ("s3://vault/a", "AWS_ENDPOINT_URL_S3=http://[::1]/s3/ AWS_ENDPOINT_URL=x", "s3://vault/a at http://[::1]/s3"),
    ] {
        let target = target(url, variables).unwrap();
        assert_eq!(format!("{target:?}"), expected);
        assert_eq!(target, minicbor::decode(&minicbor::to_vec(&target).unwrap()).unwrap());
    }
    let urls = ["vault", "https://vault", "s3://", "s3://..", "s3://a:the-secret@vault", "s3://vault/../a"];
    let variables = [
        "AWS_SECRET_ACCESS_KEY=",
        "AWS_REGION=a/b",
        "AWS_ENDPOINT=ftp://a",
        "AWS_ENDPOINT=a:the-secret@b",
        "AWS_SESSION_TOKEN=é",
    ];
    for result in urls.map(|url| target(url, "")).into_iter().chain(variables.map(|set| target("s3://vault", set))) {
        assert!(matches!(&result, Err(Error::Target(problem)) if !problem.contains("the-secret")), "{result:?}");
    }
}
