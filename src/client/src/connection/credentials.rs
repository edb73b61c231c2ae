//! Client authentication with a ServiceAccount token.
//!
//! Kubernetes replaces the token file before the token expires, so the file is read for each call.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use synod_proto::types::v1::Error as WireError;
use synod_types::ErrorCode;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::error::{Error, Result};

/// The token of the pod's ServiceAccount for the controller, if the pod mounts one: a projected volume with the audience
/// `synod.dev`. The default token of a pod is never sent, because it is valid for the API server.
pub(crate) const POD_TOKEN: &str = "/var/run/secrets/synod.dev/token";

/// How a client authenticates to the controller. Replicas do not receive these credentials.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Credentials {
    /// Token of the pod's ServiceAccount with the audience `synod.dev`, which the pod mounts at
    /// `/var/run/secrets/synod.dev/token`. No authentication if there is none.
    #[default]
    Pod,
    /// Token in a file. The file is read for each call, so it can be replaced at any time.
    TokenFile(PathBuf),
    /// A fixed token.
    Token(String),
    /// No authentication.
    None,
}

/// Does not print the token.
impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pod => formatter.write_str("Pod"),
            Self::TokenFile(path) => formatter.debug_tuple("TokenFile").field(path).finish(),
            Self::Token(_) => formatter.write_str("Token(…)"),
            Self::None => formatter.write_str("None"),
        }
    }
}

impl Credentials {
    /// The value of the `authorization` header, if the client authenticates.
    ///
    /// # Errors
    /// [`ErrorCode::Unauthenticated`] if the token is missing or malformed.
    pub(crate) fn header(&self) -> Result<Option<MetadataValue<Ascii>>> {
        match self {
            Self::Pod => match fs::read_to_string(POD_TOKEN) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                read => bearer_of_file(Path::new(POD_TOKEN), read).map(Some),
            },
            Self::TokenFile(path) => bearer_of_file(path, fs::read_to_string(path)).map(Some),
            Self::Token(token) => bearer(token, "the token").map(Some),
            Self::None => Ok(None),
        }
    }

    /// Checks a fixed token. A token file is not checked, because it can appear or change later.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`] if the token is malformed.
    pub(crate) fn check(&self) -> Result<()> {
        match self {
            Self::Token(_) => {
                self.header().map(|_| ()).map_err(|error| Error::new(ErrorCode::Invalid, error.message()))
            }
            Self::Pod | Self::TokenFile(_) | Self::None => Ok(()),
        }
    }
}

fn bearer_of_file(path: &Path, read: std::io::Result<String>) -> Result<MetadataValue<Ascii>> {
    let path = path.display();
    let token = read.map_err(|error| {
        let message = format!("cannot read token file \"{path}\": {error}");
        Error::new(ErrorCode::Unauthenticated, message)
    })?;
    bearer(&token, &format!("the token in \"{path}\""))
}

fn bearer(token: &str, what: &str) -> Result<MetadataValue<Ascii>> {
    // Editors on Windows start a file with a byte order mark.
    let token = token.trim_start_matches('\u{feff}').trim();
    let is_word = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    let value = is_word.then_some(token);
    let value = value.and_then(|token| format!("Bearer {token}").parse::<MetadataValue<Ascii>>().ok());
    let mut value = value.ok_or_else(|| {
        let message =
            format!("{what} is invalid: use one line of ASCII, as printed by `kubectl create token`");
        Error::new(ErrorCode::Unauthenticated, message)
    })?;
    value.set_sensitive(true);
    Ok(value)
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let header = self.header().map_err(|error| WireError::from(synod_types::Error::from(error)))?;
        if let Some(header) = header {
            request.metadata_mut().insert("authorization", header);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(credentials: &Credentials) -> Option<String> {
        let request = credentials.clone().call(Request::new(())).unwrap();
        request.metadata().get("authorization").map(|header| header.to_str().unwrap().to_owned())
    }

    #[test]
    fn token_file_is_read_for_each_call() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let credentials = Credentials::TokenFile(file.path().to_owned());
        for token in ["first", "second\n"] {
            fs::write(file.path(), token).unwrap();
            assert_eq!(sent(&credentials), Some(format!("Bearer {}", token.trim())));
        }
        for bad in ["", "\n", "two words", "ümlaut", "two\nlines"] {
            fs::write(file.path(), bad).unwrap();
            let error = credentials.header().unwrap_err();
            assert_eq!(error.code(), ErrorCode::Unauthenticated);
            assert!(error.message().contains("is invalid"), "{bad:?}: {error}");
        }
        drop(file);
        let error = credentials.header().unwrap_err();
        assert!(error.message().contains("cannot read"), "{error}");
    }

    #[test]
    fn token_is_sent_unchanged_and_never_printed() {
        let token = Credentials::Token("secret".into());
        token.check().unwrap();
        assert_eq!(sent(&token).as_deref(), Some("Bearer secret"));
        assert!(!format!("{token:?}{:?}", token.header()).contains("secret"));
        assert_eq!(sent(&Credentials::None), None);
        let error = Credentials::Token("a b".into()).check().unwrap_err();
        assert_eq!(error.code(), ErrorCode::Invalid);
    }
}
