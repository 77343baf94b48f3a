use super::*;

const S3: &str = "corelog.remote.url=s3://bucket .storage.s3.endpoint.url=http://127.0.0.1:1 \
                  .storage.aws.access.key.id=id .storage.aws.secret.access.key=SECRET";

fn start(words: &str) -> Result<RemoteStorage, String> {
    let config = StorageConfig::from_properties(&properties(words)).map_err(|error| error.to_string())?;
    block_on(RemoteStorage::start(config)).map_err(|error| error.to_string())
}

#[test]
fn a_url_or_the_keys_of_the_plugin_name_the_store() {
    let class = ".storage.backend.class=io.aiven.kafka.tieredstorage.storage";
    for (words, location) in [
        ("corelog.remote.url=s3://bucket/a/b", "s3://bucket/a/b/"),
        ("corelog.remote.url=gs://bucket", "gs://bucket/"),
        ("corelog.remote.url=az://container/ .key.prefix=p-", "az://container/p-"),
        ("corelog.remote.url=file:///a%20b/", "file:///a b/"),
        ("corelog.remote.url=s3://bucket/hidden .key.prefix.mask=TRUE", "s3://bucket/<prefix>/"),
        (&format!("{class}.s3.S3Storage .storage.s3.bucket.name=b .key.prefix=p/ .metrics.num.samples=2"), "s3://b/p/"),
        ("remote.log.storage.manager.impl.prefix=x. corelog.remote.url=s3://b x.key.prefix=p/", "s3://b/p/"),
    ] {
        let config = StorageConfig::from_properties(&properties(words)).unwrap();
        assert_eq!((&*config.location(), &config.warnings[..]), (location, &[][..]), "{words}");
    }
}

#[test]
fn what_is_ignored_or_changed_gets_a_warning() {
    for key in [
        ".chunk.sise=1",
        ".chunk.size=999999999",
        ".storage.s3.multipart.upload.part.size=1",
        ".fetch.chunk.cache.class=a.DiskChunkCache",
    ] {
        let config = StorageConfig::from_properties(&properties(&format!("{S3} {key}"))).unwrap();
        assert!(config.warnings.len() == 1 && config.warnings[0].contains(key.split('=').next().unwrap()), "{key}");
    }
}

#[test]
fn a_wrong_value_is_refused_by_its_key_and_not_quoted() {
    let azure = "corelog.remote.url=az://c .storage.azure.endpoint.url=http://127.0.0.1:1/account";
    for (base, wrong) in [
        ("", "corelog.remote.url="),
        ("", "corelog.remote.url=s3://id:SECRET@bucket"),
        ("", "corelog.remote.url=s3://bucket?key=SECRET"),
        ("", "corelog.remote.url=s3://bucket//prefix"),
        ("", "corelog.remote.url=file://relative"),
        ("", "corelog.remote.url=file:///dev/null"),
        ("", "corelog.remote.url=memory://bucket"),
        (S3, "remote.log.storage.manager.class.name=other.Plugin"),
        (S3, ".storage.backend.class=other"),
        (S3, ".segment.format=iceberg"),
        (S3, ".chunk.size=0"),
        (S3, ".key.prefix=/a"),
        (S3, ".key.prefix=a/../b"),
        (S3, ".compression.enabled=SECRET"),
        (S3, ".storage.aws.secret.access.key="),
        (S3, ".storage.aws.access.key.id=SECRET\nx"),
        (S3, ".storage.s3.region=a/b"),
        (S3, ".storage.s3.storage.class=GLACIER"),
        (S3, ".storage.s3.endpoint.url=localhost:9000"),
        (S3, ".storage.s3.endpoint.url=http://a:SECRET@localhost"),
        (S3, ".storage.s3.endpoint.url=http://local\"host"),
        (&format!("{S3} .encryption.enabled=true"), ".encryption.key.pair.id=missing"),
        ("corelog.remote.url=s3://bucket", ".storage.aws.credentials.file=/dev/null"),
        ("corelog.remote.url=gs://bucket", ".storage.gcs.credentials.json=\"SECRET\""),
        (&format!("{azure} .storage.azure.account.name=account"), ".storage.azure.account.key=SECRET!"),
        (azure, ".storage.azure.connection.string=SECRET"),
    ] {
        let error = start(&format!("{base} {wrong}")).err().unwrap_or_else(|| panic!("{wrong} was accepted"));
        assert!(error.contains(wrong.split('=').next().unwrap()) && !error.contains("SECRET"), "{wrong}: {error}");
    }
}
