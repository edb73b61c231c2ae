//! Where a backup is, and how a node writes it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use synod_types::{Error, ErrorCode, Result};
use url::Url;

/// The end of the name of a portable file.
pub(crate) const FILE_SUFFIX: &str = ".synod";

const S3_PARAMETERS: &[&str] =
    &["endpoint", "region", "proxy", "addressing", "checksum", "serverSideEncryption", "kmsKeyId"];

/// How to authenticate to a cloud. Nothing else is tried.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// For a directory or a local file.
    #[default]
    None,
    /// A directory with one file for each value, such as a mounted Secret.
    Directory(PathBuf),
    /// The identity that EKS, GKE or AKS gives to the pod.
    WorkloadIdentity,
}

impl FromStr for Credentials {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(if text == "workload-identity" { Self::WorkloadIdentity } else { Self::Directory(text.into()) })
    }
}

/// A place for backups, and the means to access it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// `s3://BUCKET/PREFIX?region=NAME`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX?account=NAME`, each with the optional
    /// parameters of a store in a spec, such as `endpoint`; `file:///DIRECTORY`; or a path. If it ends in `.synod`, it is a portable file.
    pub url: String,
    /// Required for a cloud.
    pub credentials: Credentials,
    /// A file with the encryption key, or a directory whose file `key` is the current one, and whose other files are earlier
    /// ones. Without it, new objects are not encrypted.
    pub keys: Option<PathBuf>,
    /// Whether a reader rejects objects that are not encrypted.
    pub requires_encryption: bool,
}

/// A parsed URL.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Address {
    Local(PathBuf),
    Cloud(CloudAddress),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CloudAddress {
    pub(crate) provider: Provider,
    pub(crate) bucket: String,
    pub(crate) prefix: String,
    pub(crate) parameters: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Provider {
    S3,
    Google,
    Azure,
}

/// The URL is never part of the message: it might contain a password.
fn invalid(what: &str) -> Error {
    Error::new(ErrorCode::Invalid, format!("invalid backup URL: {what}"))
}

impl Location {
    /// A location without credentials and keys.
    pub fn new(url: impl Into<String>) -> Self {
        Self { url: url.into(), credentials: Credentials::None, keys: None, requires_encryption: false }
    }

    /// Checks the settings without any access.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`], or [`ErrorCode::NotSupported`] for a cloud if the feature `cloud` is off.
    pub fn check(&self) -> Result<()> {
        match self.address()? {
            Address::Cloud(_) if !cfg!(feature = "cloud") => Err(without_cloud()),
            _ => Ok(()),
        }
    }

    /// Whether this is a directory that is known not to exist.
    pub(crate) fn is_missing_directory(&self) -> Result<bool> {
        Ok(matches!(self.address()?, Address::Local(dir) if dir.try_exists().is_ok_and(|exists| !exists)))
    }

    pub(crate) fn address(&self) -> Result<Address> {
        const FORMS: &str =
            "use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";
        if !self.url.is_empty() && !self.url.contains("://") {
            return Ok(Address::Local(self.url.clone().into()));
        }
        let url = Url::parse(&self.url).map_err(|_| invalid(FORMS))?;
        let (provider, allowed): (_, &[&str]) = match url.scheme() {
            "file" => return url.to_file_path().map(Address::Local).map_err(|()| invalid(FORMS)),
            "s3" => (Provider::S3, S3_PARAMETERS),
            "gs" => (Provider::Google, &["endpoint", "proxy"]),
            "az" => (Provider::Azure, &["account", "endpoint", "proxy"]),
            _ => return Err(invalid(FORMS)),
        };
        check_no_user(&url)?;
        let bucket = url.host_str().filter(|bucket| !bucket.is_empty()).ok_or_else(|| invalid(FORMS))?;
        if url.port().is_some() {
            return Err(invalid("a bucket has no port: name the server with ?endpoint=https://HOST:PORT"));
        }
        let parameters: BTreeMap<_, _> = url.query_pairs().into_owned().collect();
        for (name, value) in &parameters {
            if !allowed.contains(&name.as_str()) {
                return Err(invalid(&format!("unknown parameter: use only {}", allowed.join(", "))));
            }
            check_parameter(name, value)?;
        }
        if provider == Provider::Azure && !parameters.contains_key("account") {
            return Err(invalid("name the storage account with ?account=NAME"));
        }
        let uses_kms = parameters.get("serverSideEncryption").is_some_and(|it| it.starts_with("aws:kms"));
        if parameters.contains_key("kmsKeyId") && !uses_kms {
            return Err(invalid("kmsKeyId needs serverSideEncryption=aws:kms"));
        }
        if self.credentials == Credentials::None {
            let message =
                "the backup URL needs credentials: name a directory with them, or workload-identity";
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        let prefix = object_store::path::Path::from_url_path(url.path());
        let prefix =
            prefix.map_err(|_| invalid("the prefix has an empty part or a control character"))?.into();
        Ok(Address::Cloud(CloudAddress { provider, bucket: bucket.to_owned(), prefix, parameters }))
    }
}

fn check_parameter(name: &str, value: &str) -> Result<()> {
    let one_of = |allowed: &[&str]| {
        let problem = || invalid(&format!("use {} as the {name}", allowed.join(" or ")));
        allowed.contains(&value).then_some(()).ok_or_else(problem)
    };
    let word = |others: &str| {
        let is_word =
            !value.is_empty() && value.chars().all(|it| it.is_ascii_alphanumeric() || others.contains(it));
        is_word
            .then_some(())
            .ok_or_else(|| invalid(&format!("use letters, digits and {others} in the {name}")))
    };
    let server = |schemes: &[&str], form: &str| match Url::parse(value) {
        Ok(url) if schemes.contains(&url.scheme()) && url.query().is_none() => check_no_user(&url),
        _ => Err(invalid(form)),
    };
    match name {
        "endpoint" => server(&["http", "https"], "use an endpoint of the form https://HOST:PORT"),
        "proxy" => server(&["http"], "use a proxy of the form http://HOST:PORT"),
        "addressing" => one_of(&["Path", "VirtualHost"]),
        "checksum" => one_of(&["SHA256", "None"]),
        "serverSideEncryption" => one_of(&["AES256", "aws:kms", "aws:kms:dsse"]),
        "kmsKeyId" => word("-_:/"),
        _ => word("-_"),
    }
}

fn check_no_user(url: &Url) -> Result<()> {
    if url.username().is_empty() && url.password().is_none() {
        return Ok(());
    }
    Err(invalid("it must not contain credentials: put them into files"))
}

pub(crate) fn without_cloud() -> Error {
    let message = "this program was built without the feature \"cloud\": use a directory, or another build";
    Error::new(ErrorCode::NotSupported, message)
}

/// How a node writes the backups of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The destination.
    pub location: Location,
    /// The name of the backup in the destination. The same on all nodes of a group, and different for each group.
    pub id: String,
    /// Maximum time between two bases. Defaults to a day.
    pub base_interval: Duration,
    /// How far back a restore can go. Defaults to a week.
    pub retention: Duration,
    /// Time between two uploads of new entries. Defaults to 2 seconds.
    pub upload_interval: Duration,
    /// The directory of the replica, for the queue during an outage, and for the note that a backup has begun.
    pub replica_dir: Option<PathBuf>,
}

impl Settings {
    /// The default settings for a destination.
    pub fn new(location: Location, id: impl Into<String>) -> Self {
        let (base_interval, retention) = (Duration::from_hours(24), Duration::from_hours(7 * 24));
        let upload_interval = Duration::from_secs(2);
        Self { location, id: id.into(), base_interval, retention, upload_interval, replica_dir: None }
    }

    /// Checks the settings without any access.
    ///
    /// # Errors
    /// As [`Location::check`].
    pub fn check(&self) -> Result<()> {
        self.location.check()?;
        if self.location.url.split('?').next().is_some_and(|path| path.ends_with(FILE_SUFFIX)) {
            return Err(invalid(
                "a portable file cannot take a continuous backup: use a name without .synod",
            ));
        }
        check_id(&self.id)
    }
}

pub(crate) fn check_id(id: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=63).contains(&id.len()) && id.bytes().all(is_allowed) && !id.starts_with('.') {
        return Ok(());
    }
    let message = "invalid backup ID: use 1 to 63 letters, digits, dots, - and _, and no dot at the start";
    Err(Error::new(ErrorCode::Invalid, message))
}
