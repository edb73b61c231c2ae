//! The clients of S3, Google Cloud Storage and Azure.
//!
//! Without credentials, the library would ask the metadata address of a cloud. So each client gets complete credentials of the
//! chosen kind, or is not built.

use std::path::Path;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use synod_types::{Error, ErrorCode, Result};

use super::http::Http;
use super::local_error;
use super::objects::Objects;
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

/// The caller repeats failed work anyway, and reports the error meanwhile.
fn retries() -> RetryConfig {
    RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(10), ..RetryConfig::default() }
}

/// The message of the library can quote a part of the credentials.
fn rejected(what: &str) -> Error {
    Error::new(ErrorCode::Invalid, format!("invalid {what} in the backup credentials"))
}

pub(super) fn open(address: &CloudAddress, prefix: &str, credentials: &Credentials) -> Result<Objects> {
    let dir = match credentials {
        Credentials::Directory(dir) => Some(dir.as_path()),
        Credentials::WorkloadIdentity => None,
        Credentials::None => return Err(Error::new(ErrorCode::Invalid, "the backup has no credentials")),
    };
    let mut values = Values { dir, secrets: Vec::new() };
    let ca = if dir.is_some() { values.get("ca.crt")? } else { None };
    let http = Http::new(ca.as_deref())?;
    let store = match address.provider {
        Provider::S3 => s3(address, &mut values, http)?,
        Provider::Google => google(address, &mut values, http)?,
        Provider::Azure => azure(address, &mut values, http)?,
    };
    let prefix = object_store::path::Path::parse(prefix);
    let prefix = prefix.map_err(|error| Error::new(ErrorCode::Invalid, error.to_string()))?;
    Ok(Objects::new(PrefixStore::new(store, prefix), values.secrets))
}

fn s3(address: &CloudAddress, values: &mut Values<'_>, http: Http) -> Result<Box<dyn ObjectStore>> {
    use AmazonS3ConfigKey as Key;
    let mut builder = AmazonS3Builder::new().with_bucket_name(&address.bucket).with_disable_bulk_delete(true);
    for (name, key) in [("endpoint", Key::Endpoint), ("region", Key::Region)] {
        builder =
            address.parameters.get(name).into_iter().fold(builder, |it, value| it.with_config(key, value));
    }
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
    let built = builder.with_http_connector(http).with_retry(retries()).build();
    Ok(Box::new(built.map_err(|_| rejected("key"))?))
}

fn google(address: &CloudAddress, values: &mut Values<'_>, http: Http) -> Result<Box<dyn ObjectStore>> {
    const FILE: &str = "service-account.json";
    let mut builder = GoogleCloudStorageBuilder::new().with_bucket_name(&address.bucket);
    if let Some(endpoint) = address.parameters.get("endpoint") {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    // The workload identity of GKE is its metadata server.
    if values.dir.is_some() {
        builder = builder.with_service_account_key(values.get(FILE)?.ok_or_else(|| values.lacks(FILE))?);
    }
    let built = builder.with_http_connector(http).with_retry(retries()).build();
    Ok(Box::new(built.map_err(|_| rejected(FILE))?))
}

fn azure(address: &CloudAddress, values: &mut Values<'_>, http: Http) -> Result<Box<dyn ObjectStore>> {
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
    let built = builder.with_http_connector(http).with_retry(retries()).build();
    Ok(Box::new(built.map_err(|_| rejected(NAMES))?))
}
