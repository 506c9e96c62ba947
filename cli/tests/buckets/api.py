"""The S3 API on a running mesh. Needs photos.json, reader.json, backup.json, tenant.json and stranger.json."""

import base64
import hashlib
import io
import json
import random
import socket
import unittest
import zlib
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

from client import MIB, Bucket, code, eventually

DATA = random.Random(1).randbytes(9 * MIB + 7)
PHOTOS = Bucket("photos.json")


def created(name: str, **arguments: bool) -> Bucket:
    bucket = Bucket("tenant.json", bucket=name)
    bucket.create_bucket(**arguments)
    return bucket


class Objects(unittest.TestCase):
    def test_multipart_ranges_copies_and_metadata(self) -> None:
        extra = {"ContentType": "image/png", "Metadata": {"a": "b"}, "Tagging": "k=v+w", "ChecksumAlgorithm": "CRC32"}
        PHOTOS.s3.upload_fileobj(io.BytesIO(DATA), "photos", "large", extra)
        for first, last in [(0, 0), (MIB - 1, MIB), (8 * MIB - 3, 20 * MIB)]:
            self.assertTrue(PHOTOS.read("large", Range=f"bytes={first}-{last}") == DATA[first : last + 1])
        self.assertTrue(PHOTOS.read("large", PartNumber=2) == DATA[8 * MIB :])
        other = created("copies")
        other.copy_object(Key="copy", CopySource="photos/large")
        self.assertTrue(other.read("copy", ChecksumMode="ENABLED") == DATA)
        head = other.head_object(Key="copy")
        self.assertEqual((head["ContentType"], head["Metadata"]), ("image/png", {"a": "b"}))
        self.assertEqual(head["ETag"], f'"{hashlib.md5(DATA).hexdigest()}"')
        self.assertEqual(other.get_object_tagging(Key="copy")["TagSet"], [{"Key": "k", "Value": "v w"}])
        self.assertEqual(code(other.get_object, Key="copy", IfNoneMatch=head["ETag"]), "304")
        self.assertEqual(code(other.get_object, Key="copy", IfMatch='"0"'), "PreconditionFailed")

    def test_odd_keys_are_stored_listed_and_deleted(self) -> None:
        bucket = created("odd")
        keys = sorted(["/a", "a//b", "a/../c", "a/", "a b+%2F?#", "<&>\"'", "é/\U0010ffff", "x" * 1024, " ", "\n"])
        for key in keys:
            bucket.put_object(Key=key, Body=key.encode())
        self.assertEqual([bucket.read(key).decode() for key in keys], keys)
        for listing in ["list_objects", "list_objects_v2"]:
            self.assertEqual([it["Key"] for it in bucket.pages(listing, "Contents", MaxKeys=3)], keys)
            groups = bucket.pages(listing, "CommonPrefixes", MaxKeys=1, Delimiter="/")
            self.assertEqual([it["Prefix"] for it in groups], ["/", "a/", "é/"])
        self.assertEqual(code(bucket.delete_bucket), "BucketNotEmpty")
        bucket.delete_objects(Delete={"Objects": [{"Key": key} for key in keys]})
        bucket.delete_bucket()
        self.assertEqual(code(bucket.list_objects), "NoSuchBucket")

    def test_a_response_without_100_continue_does_not_disturb_the_next(self) -> None:
        for body in [b"", b"a", b"", b"b"]:
            self.assertEqual(PHOTOS.put_object(Key="next", Body=body)["ETag"], f'"{hashlib.md5(body).hexdigest()}"')
            early = code(PHOTOS.put_object, Key="next", Body=DATA[: 2 * MIB], StorageClass="GLACIER")
            self.assertEqual(early, "NotImplemented")

    def test_one_of_twenty_conditional_writers_wins(self) -> None:
        def create(number: int) -> int:
            return PHOTOS.signed("PUT", "lock", bytes([number]), {"If-None-Match": "*"}).status

        statuses = list(ThreadPoolExecutor(20).map(create, range(20)))
        self.assertEqual(sorted(statuses), [200] + [412] * 19)
        self.assertEqual(PHOTOS.read("lock"), bytes([statuses.index(200)]))
        unchanged = {"If-Match": PHOTOS.head_object(Key="lock")["ETag"]}
        self.assertEqual([PHOTOS.signed("PUT", "lock", b"next", unchanged).status for _ in range(2)], [200, 412])

    def test_locked_versions_outlive_deletion(self) -> None:
        bucket, until = created("locked", ObjectLockEnabledForBucket=True), datetime.now(timezone.utc) + timedelta(1)
        for mode, bypassed in [("GOVERNANCE", "OK"), ("COMPLIANCE", "AccessDenied")]:
            put = bucket.put_object(Key=mode, Body=b"1", ObjectLockMode=mode, ObjectLockRetainUntilDate=until)
            version = {"Key": mode, "VersionId": put["VersionId"]}
            bucket.delete_object(Key=mode)
            self.assertEqual(code(bucket.get_object, Key=mode), "NoSuchKey")
            self.assertEqual(bucket.read(mode, VersionId=put["VersionId"]), b"1")
            self.assertEqual(code(bucket.delete_object, **version), "AccessDenied")
            self.assertEqual(code(bucket.delete_object, BypassGovernanceRetention=True, **version), bypassed)
        left = [len(bucket.pages("list_object_versions", it, MaxKeys=1)) for it in ["Versions", "DeleteMarkers"]]
        self.assertEqual(left, [1, 2])

    def test_a_rule_expires_only_its_prefix(self) -> None:
        bucket = created("expiring")
        for key in ["kept", "tmp/a"]:
            bucket.put_object(Key=key)
        rule = {"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
        bucket.put_bucket_lifecycle_configuration(LifecycleConfiguration={"Rules": [rule]})
        eventually(lambda: [it["Key"] for it in bucket.pages("list_objects", "Contents")] == ["kept"])


class BadRequests(unittest.TestCase):
    def test_each_gets_its_code_and_stores_nothing(self) -> None:
        for expected, key, headers in [
            ("BadDigest", "bad", {"Content-MD5": "A" * 22 + "=="}),
            ("InvalidDigest", "bad", {"Content-MD5": "x"}),
            ("BadDigest", "bad", {"x-amz-checksum-crc32": "AAAAAA=="}),
            ("XAmzContentSHA256Mismatch", "bad", {"x-amz-content-sha256": "0" * 64}),
            ("MetadataTooLarge", "bad", {"x-amz-meta-a": "a" * 9000}),
            ("KeyTooLongError", "k" * 1025, {}),
            ("InvalidURI", "%ff", {}),
            ("MalformedXML", "?versioning", {}),
            ("BadDigest", "?tagging", {"Content-MD5": "A" * 22 + "=="}),
            ("NoSuchUpload", "bad?partNumber=1&uploadId=1", {}),
            ("NotImplemented", "bad?renameObject", {}),
            ("NotImplemented", "bad", {"x-amz-server-side-encryption": "aws:kms"}),
            ("NotImplemented", "bad", {"x-amz-acl": "public-read-write"}),
        ]:
            with self.subTest(key=key[:20], headers=list(headers)):
                self.assertEqual(PHOTOS.signed("PUT", key, b"<a", headers).code, expected)
        self.assertEqual(code(PHOTOS.get_bucket_replication), "NotImplemented")
        self.assertEqual(code(PHOTOS.get_object, Key="bad"), "NoSuchKey")

    def test_a_short_body(self) -> None:
        for length in [10, 3 * MIB]:
            connection = PHOTOS.connect()
            headers = PHOTOS.sign("PUT", "/photos/short", {"Content-Length": str(length)})
            connection.request("PUT", "/photos/short", DATA[: length - 1], headers)
            connection.sock.shutdown(socket.SHUT_WR)
            self.assertIn(b"IncompleteBody", connection.getresponse().read())
        self.assertEqual(code(PHOTOS.get_object, Key="short"), "NoSuchKey")

    def test_trailing_checksums(self) -> None:
        headers = {
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-trailer": "x-amz-checksum-crc32",
            "x-amz-decoded-content-length": "5",
            "Content-Encoding": "aws-chunked",
        }
        end = b"\r\n0\r\nx-amz-checksum-crc32:%s\r\n\r\n" % base64.b64encode(zlib.crc32(b"hello").to_bytes(4, "big"))
        bodies = [b"5\r\nhello" + end, b"5\r\njello" + end, b"4\r\nhell" + end, b"5\r\njello\r\n0\r\n\r\n"]
        codes = [PHOTOS.signed("PUT", "trailed", body, headers).code for body in bodies]
        self.assertEqual(codes, ["200", "BadDigest", "IncompleteBody", "IncompleteBody"])
        self.assertEqual(PHOTOS.read("trailed"), b"hello")

    def test_an_abandoned_upload(self) -> None:
        upload = {"Key": "parts", "UploadId": PHOTOS.create_multipart_upload(Key="parts")["UploadId"]}
        etags = [PHOTOS.upload_part(PartNumber=number, Body=b"a", **upload)["ETag"] for number in [1, 2]]

        def complete(*numbers: int) -> str:
            parts = [{"PartNumber": number, "ETag": etags[0]} for number in numbers]
            return code(PHOTOS.complete_multipart_upload, MultipartUpload={"Parts": parts}, **upload)

        self.assertEqual(
            [complete(1, 2), complete(2, 1), complete(3)], ["EntityTooSmall", "InvalidPartOrder", "InvalidPart"]
        )
        self.assertEqual(len(PHOTOS.pages("list_parts", "Parts", MaxParts=1, **upload)), 2)
        self.assertEqual(len(PHOTOS.pages("list_multipart_uploads", "Uploads", Prefix="parts")), 1)
        PHOTOS.abort_multipart_upload(**upload)
        self.assertEqual(complete(1), "NoSuchUpload")


class Access(unittest.TestCase):
    def test_keys_reach_only_what_they_are_for(self) -> None:
        PHOTOS.put_object(Key="private", Body=b"mine")
        created("vault").put_object(Key="private")
        reader, stranger = Bucket("reader.json"), Bucket("stranger.json")
        self.assertEqual(reader.read("private"), b"mine")
        self.assertEqual(code(reader.delete_object, Key="private"), "AccessDenied")
        self.assertEqual(code(PHOTOS.copy_object, Key="a", CopySource="vault/private"), "AccessDenied")
        for expected, bucket in [
            ("NoSuchKey", stranger),
            ("AccessDenied", Bucket("stranger.json", bucket="vault")),
            ("SignatureDoesNotMatch", Bucket("photos.json", secret_access_key=stranger.key.secret_key)),
            ("SignatureDoesNotMatch", Bucket("tenant.json", bucket="photos", secret_access_key="wrong")),
            ("InvalidAccessKeyId", Bucket("photos.json", access_key_id="AKIAUNKNOWN")),
        ]:
            self.assertEqual(code(bucket.get_object, Key="private"), expected)
        self.assertEqual([it["Name"] for it in PHOTOS.s3.list_buckets()["Buckets"]], ["photos"])
        self.assertLessEqual(
            {"photos", "vault"}, {it["Name"] for it in Bucket("tenant.json").s3.list_buckets()["Buckets"]}
        )

    def test_a_put_only_key(self) -> None:
        backup = Bucket("backup.json")
        backup.s3.upload_fileobj(io.BytesIO(DATA), "photos", "nightly/a")
        self.assertTrue(PHOTOS.read("nightly/a") == DATA)
        codes = [code(it, Key="nightly/a") for it in [backup.get_object, backup.delete_object]]
        self.assertEqual({*codes, code(backup.put_object, Key="a"), code(backup.list_objects)}, {"AccessDenied"})

    def test_a_deny_goes_by_what_the_edge_saw(self) -> None:
        bucket, claims = created("guarded"), {"X-Forwarded-For": "10.0.0.1", "X-Forwarded-Proto": "https"}
        for condition, expected in [
            ({"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}, 403),
            ({"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}, 200),
            ({"Bool": {"aws:SecureTransport": "false"}}, 403),
        ]:
            deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*", "Condition": condition}
            bucket.put_bucket_policy(Policy=json.dumps({"Statement": [deny]}))
            headers = bucket.sign("PUT", "/guarded/a") | claims
            self.assertEqual(bucket.plain("PUT", "/guarded/a", b"", headers).status, expected)

    def test_presigned_urls_and_virtual_hosts(self) -> None:
        url = PHOTOS.presign("PUT", "signed")
        self.assertEqual(PHOTOS.plain("PUT", url, b"1").code, "200")
        self.assertEqual(PHOTOS.plain("PUT", url, b"", {"x-amz-copy-source": "photos/private"}).code, "AccessDenied")
        default = PHOTOS.s3.generate_presigned_url("get_object", {"Bucket": "photos", "Key": "signed"})
        self.assertEqual(PHOTOS.plain("GET", default.removeprefix(PHOTOS.endpoint)).body, b"1")
        headers = PHOTOS.sign("GET", "/signed", {"Host": "photos.localhost"})
        self.assertEqual(PHOTOS.plain("GET", "/signed", b"", headers).body, b"1")

    def test_post_forms(self) -> None:
        rules = [["content-length-range", 1, MIB], ["starts-with", "$Content-Type", "image/"]]
        created_reply = {"success_action_status": "201"}
        part = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'.format
        for version, signature in [("s3v4", "x-amz-signature"), ("s3", "signature")]:
            form = PHOTOS.client(signature_version=version).generate_presigned_post(
                "photos", "in/${filename}", created_reply | {"Content-Type": "image/png"}, [*rules, created_reply]
            )
            for changes, size, expected in [
                ({}, MIB + 1, "EntityTooLarge"),
                ({"Content-Type": "image/png, text/html"}, 1, "AccessDenied"),
                ({"key": "out"}, 1, "AccessDenied"),
                ({"acl": "public-read"}, 1, "AccessDenied"),
                ({signature: "0000"}, 1, "SignatureDoesNotMatch"),
                ({}, MIB, "201"),
            ]:
                fields = "".join(part(*field) for field in (form["fields"] | changes).items())
                body = (fields + part('file"; filename="a.png', "\r" * size) + "--b--\r\n").encode()
                reply = PHOTOS.plain("POST", "/photos", body, {"Content-Type": "multipart/form-data; boundary=b"})
                self.assertEqual(reply.code, expected)
            self.assertIn(b"<Key>in/a.png</Key>", reply.body)
            self.assertTrue(PHOTOS.read("in/a.png", IfMatch=reply.headers["ETag"]) == b"\r" * MIB)

    def test_a_website_at_the_buckets_hostname(self) -> None:
        PHOTOS.put_object(Key="index.html", Body=b"welcome", ACL="public-read")
        PHOTOS.put_bucket_website(WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        host = {"Host": f"photos.{PHOTOS.get_bucket_acl()['Owner']['ID']}.localhost"}
        self.assertEqual(PHOTOS.plain("GET", "/", b"", host).body, b"welcome")
        PHOTOS.delete_bucket_website()
        self.assertEqual(PHOTOS.plain("GET", "/", b"", host).code, "AccessDenied")

    def test_public_read_and_cors(self) -> None:
        bucket = created("public")
        host = {"Host": f"public.s3.{bucket.get_bucket_acl()['Owner']['ID']}.localhost"}
        for key, acl in [("open/a", "private"), ("b", "public-read"), ("c", "private")]:
            bucket.put_object(Key=key, ACL=acl)
        allow = {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::public/open/*",
        }
        bucket.put_bucket_policy(Policy=json.dumps({"Statement": [allow]}))
        self.assertEqual(
            [bucket.plain("GET", it, b"", host).status for it in ["/open/a", "/b", "/c", "/"]], [200, 200, 403, 403]
        )
        self.assertEqual(bucket.plain("PUT", "/open/a", b"", host).status, 403)
        eventually(lambda: bucket.plain("GET", "/public/b").status == 200)
        bucket.put_bucket_cors(
            CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["https://*.example"], "AllowedMethods": ["PUT"]}]}
        )
        for origin, allowed in [("https://a.example", "https://a.example"), ("https://a.test", None)]:
            preflight = bucket.plain(
                "OPTIONS", "/c", b"", host | {"Origin": origin, "Access-Control-Request-Method": "PUT"}
            )
            self.assertEqual(preflight.headers["Access-Control-Allow-Origin"], allowed)


if __name__ == "__main__":
    unittest.main(warnings="ignore")
