//! The clients of S3, Google Cloud Storage and Azure.
//!
//! Without credentials, the library would ask the metadata address of a cloud. So each client gets complete credentials of the
//! chosen kind, or is not built.

use std::path::Path;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::HttpClient;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use synod_types::{Error, ErrorCode, Result};

use super::checksum::{Observer, support};
use super::http::{Connector, Http, Proxy};
use super::local_error;
use super::objects::{Objects, PATIENCE};
use crate::location::{CloudAddress, Credentials, Provider};

/// The values of the chosen credentials: files in a directory, or the variables of a workload identity.
struct Values<'a> {
    dir: Option<&'a Path>,
    /// All that were read.
    secrets: Vec<String>,
}

impl Values<'_> {
    fn get(&mut self, name: &str) -> Result<Option<String>> {
        let value = match self.dir.map(|dir| dir.join(name)) {
            Some(path) if !path.exists() => None,
            Some(path) => {
                Some(std::fs::read_to_string(&path).map_err(|error| local_error("read", &path, &error))?)
            }
            None => std::env::var(name).ok(),
        };
        let value = value.map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        self.secrets.extend(value.clone());
        Ok(value)
    }

    /// A value that becomes part of a header, for which the library accepts only visible characters.
    fn word(&mut self, name: &str) -> Result<Option<String>> {
        let value = self.get(name)?;
        if value.iter().flat_map(|value| value.bytes()).all(|byte| byte.is_ascii_graphic()) {
            return Ok(value);
        }
        let message = format!("invalid {name} in the backup credentials: use one line without spaces");
        Err(Error::new(ErrorCode::Invalid, message))
    }

    fn require(&mut self, name: &str) -> Result<String> {
        self.word(name)?.ok_or_else(|| self.lacks(name))
    }

    fn lacks(&self, name: &str) -> Error {
        let message = match self.dir {
            Some(dir) => format!("the backup credentials in \"{}\" lack the file {name}", dir.display()),
            None => format!("the pod has no workload identity: {name} is not set, check its service account"),
        };
        Error::new(ErrorCode::Invalid, message)
    }
}

/// The HTTP client, and how it repeats requests.
type Transport = (Connector, RetryConfig);

fn retries(max_retries: usize, retry_timeout: Duration) -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(10), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries, retry_timeout }
}

/// The message of the library can quote a part of the credentials.
fn rejected(what: &str) -> Error {
    Error::new(ErrorCode::Invalid, format!("invalid {what} in the backup credentials"))
}

pub(super) fn open(
    address: &CloudAddress,
    prefix: &str,
    credentials: &Credentials,
    is_writer: bool,
) -> Result<Objects> {
    let dir = match credentials {
        Credentials::Directory(dir) => Some(dir.as_path()),
        Credentials::WorkloadIdentity => None,
        Credentials::None => return Err(Error::new(ErrorCode::Invalid, "the backup has no credentials")),
    };
    let mut values = Values { dir, secrets: Vec::new() };
    let mut file = |name| if dir.is_some() { values.get(name) } else { Ok(None) };
    let (ca, authorization) = (file("ca.crt")?, file("PROXY_AUTHORIZATION")?);
    let proxy =
        address.parameters.get("proxy").map(|url| Proxy { url, authorization, only_https: dir.is_none() });
    let http = Http::new(ca.as_deref(), proxy.as_ref())?;
    let prefix = object_store::path::Path::parse(prefix);
    let prefix = prefix.map_err(|error| Error::new(ErrorCode::Invalid, error.to_string()))?;
    let build = match address.provider {
        Provider::S3 => s3,
        Provider::Google => google,
        Provider::Azure => azure,
    };
    let mut objects = |address: &CloudAddress, http: HttpClient| -> Result<Objects> {
        let mut client = |retries| {
            build(address, &mut values, (Connector(http.clone()), retries))
                .map(|store| PrefixStore::new(store, prefix.clone()))
        };
        let (hasty, patient) =
            (client(retries(3, Duration::from_secs(10)))?, client(retries(1_000, PATIENCE))?);
        Ok(Objects::new(hasty, values.secrets.clone()).with_patient(patient, !is_writer))
    };
    if address.provider != Provider::S3 || address.parameters.contains_key("checksum") {
        return objects(address, HttpClient::new(http));
    }
    let (support, mut plain) = (support(address), address.clone());
    plain.parameters.insert("checksum".to_owned(), "None".to_owned());
    let observed = |has_checksum| {
        HttpClient::new(Observer { http: http.clone(), has_checksum, support: support.clone() })
    };
    Ok(objects(address, observed(true))?
        .or_without_checksums(objects(&plain, observed(false))?, support.omission.clone()))
}

/// The client for S3 with the parameters of an address.
fn s3_builder(address: &CloudAddress) -> Result<AmazonS3Builder> {
    let parameter = |name: &str| address.parameters.get(name).map(String::as_str);
    let is_virtual = parameter("addressing") == Some("VirtualHost");
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(&address.bucket)
        .with_disable_bulk_delete(true)
        .with_virtual_hosted_style_request(is_virtual);
    if let Some(endpoint) = parameter("endpoint") {
        // With a virtual host, the library expects the bucket in the endpoint.
        let start = if is_virtual { format!("://{}.", address.bucket) } else { "://".to_owned() };
        builder = builder.with_endpoint(endpoint.trim_end_matches('/').replacen("://", &start, 1));
    }
    if let Some(region) = parameter("region").filter(|region| region.starts_with("cn-")) {
        let endpoint = format!("https://sts.{region}.amazonaws.com.cn");
        builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, endpoint);
    }
    if parameter("checksum") != Some("None") {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let keys = [
        ("region", "region"),
        ("serverSideEncryption", "server_side_encryption"),
        ("kmsKeyId", "sse_kms_key_id"),
    ];
    for (value, key) in keys.into_iter().filter_map(|(name, key)| Some((parameter(name)?, key))) {
        let key =
            key.parse().map_err(|_| Error::new(ErrorCode::Internal, format!("unknown setting {key}")))?;
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

fn s3(
    address: &CloudAddress,
    values: &mut Values<'_>,
    (http, retries): Transport,
) -> Result<Box<dyn ObjectStore>> {
    use AmazonS3ConfigKey as Key;
    let mut builder = s3_builder(address)?;
    let required = if values.dir.is_some() {
        builder = values.word("AWS_SESSION_TOKEN")?.into_iter().fold(builder, AmazonS3Builder::with_token);
        [("AWS_ACCESS_KEY_ID", Key::AccessKeyId), ("AWS_SECRET_ACCESS_KEY", Key::SecretAccessKey)]
    } else if values.get("AWS_CONTAINER_CREDENTIALS_FULL_URI")?.is_some() {
        [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Key::ContainerCredentialsFullUri),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", Key::ContainerAuthorizationTokenFile),
        ]
    } else {
        [("AWS_WEB_IDENTITY_TOKEN_FILE", Key::WebIdentityTokenFile), ("AWS_ROLE_ARN", Key::RoleArn)]
    };
    for (name, key) in required {
        builder = builder.with_config(key, values.require(name)?);
    }
    let built = builder.with_http_connector(http).with_retry(retries).build();
    Ok(Box::new(built.map_err(|_| rejected("key"))?))
}

fn google(
    address: &CloudAddress,
    values: &mut Values<'_>,
    (http, retries): Transport,
) -> Result<Box<dyn ObjectStore>> {
    const FILE: &str = "service-account.json";
    // Another endpoint can lack the API for batches.
    let mut builder =
        GoogleCloudStorageBuilder::new().with_bucket_name(&address.bucket).with_disable_bulk_delete(true);
    if let Some(endpoint) = address.parameters.get("endpoint") {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    // The workload identity of GKE is its metadata server.
    if values.dir.is_some() {
        builder = builder.with_service_account_key(values.get(FILE)?.ok_or_else(|| values.lacks(FILE))?);
    }
    let built = builder.with_http_connector(http).with_retry(retries).build();
    Ok(Box::new(built.map_err(|_| rejected(FILE))?))
}

fn azure(
    address: &CloudAddress,
    values: &mut Values<'_>,
    (http, retries): Transport,
) -> Result<Box<dyn ObjectStore>> {
    const NAMES: &str = "AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN";
    let mut builder = MicrosoftAzureBuilder::new().with_container_name(&address.bucket);
    for (name, key) in [("account", AzureConfigKey::AccountName), ("endpoint", AzureConfigKey::Endpoint)] {
        builder =
            address.parameters.get(name).into_iter().fold(builder, |it, value| it.with_config(key, value));
    }
    let builder = if values.dir.is_none() {
        let host = values.word("AZURE_AUTHORITY_HOST")?.map(|host| host.trim_end_matches('/').to_owned());
        host.into_iter()
            .fold(builder, MicrosoftAzureBuilder::with_authority_host)
            .with_credential_type("workload_identity")
            .with_client_id(values.require("AZURE_CLIENT_ID")?)
            .with_tenant_id(values.require("AZURE_TENANT_ID")?)
            .with_federated_token_file(values.require("AZURE_FEDERATED_TOKEN_FILE")?)
    } else if let Some(key) = values.word("AZURE_STORAGE_KEY")? {
        builder.with_credential_type("access_key").with_access_key(key)
    } else {
        let token = values.word("AZURE_STORAGE_SAS_TOKEN")?.ok_or_else(|| values.lacks(NAMES))?;
        builder.with_credential_type("sas_token").with_config(AzureConfigKey::SasKey, token)
    };
    let built = builder.with_http_connector(http).with_retry(retries).build();
    Ok(Box::new(built.map_err(|_| rejected(NAMES))?))
}
