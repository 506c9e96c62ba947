use serde_json::json;

use super::*;

#[tokio::test]
async fn a_website_has_indexes_redirects_and_an_error_page_but_only_public_objects() {
    let (world, _dir) = World::start().await;
    let (owner, visitor) = (world.owner(), world.visitor());
    for key in ["index.html", "docs/index.html", "private/index.html", "error.html"] {
        owner.ok(&format!("PUT /{key}"), key).await;
    }
    owner.with("x-amz-website-redirect-location", "/docs/").ok("PUT /moved", "").await;
    let site = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>
        <ErrorDocument><Key>error.html</Key></ErrorDocument><RoutingRules>
        <RoutingRule><Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition>
        <Redirect><ReplaceKeyPrefixWith>#!/</ReplaceKeyPrefixWith></Redirect></RoutingRule>
        <RoutingRule><Condition><KeyPrefixEquals>docs/</KeyPrefixEquals>
        <HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition>
        <Redirect><HostName>other.test</HostName><HttpRedirectCode>307</HttpRedirectCode></Redirect></RoutingRule>
        </RoutingRules></WebsiteConfiguration>";
    assert_eq!(owner.code("PUT /?website", &site.replace("307", "200")).await, "InvalidArgument");
    owner.ok("PUT /?website", site).await;
    assert_eq!(visitor.code("GET /", "").await, "AccessDenied");
    let private = json!({"Effect": "Deny", "Resource": "arn:aws:s3:::bucket/private/*"});
    assert_eq!(world.set_policy(json!([{"Effect": "Allow", "Action": "s3:GetObject"}, private])).await, "OK");
    let behind_proxy = visitor.with("authorization", "Basic YWRhOnNlY3JldA==");
    for (path, expected) in [
        ("/?location=paris", "200 index.html"),
        ("/docs/", "200 docs/index.html"),
        ("/docs?a=b", "302 http://bucket.test/docs/?a=b"),
        ("/docs/gone", "307 http://other.test/docs/gone"),
        ("/old/a%20b", "301 http://bucket.test/#!/a%20b"),
        ("/moved", "301 /docs/"),
        ("/private", "404 error.html"),
        ("/private/", "403 error.html"),
    ] {
        for browser in [&visitor, &behind_proxy] {
            let page = browser.send(&format!("GET {path}"), "").await;
            assert_eq!(format!("{} {}{}", page.0.status().as_str(), page.header("location"), page.text()), expected);
        }
    }
    for line in ["GET /?list-type=2", "PUT /index.html"] {
        assert!(behind_proxy.send(line, "").await.0.status().is_client_error(), "{line} is for the API");
    }
    assert_eq!(visitor.with("range", "bytes=0-1").send("GET /gone", "").await.text(), "error.html");
    assert_eq!(owner.ok("GET /", "").await.element("Name"), Some("bucket"));
}
