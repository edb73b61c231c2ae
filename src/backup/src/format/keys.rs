//! The encryption keys of a backup.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use aws_lc_rs::{aead, hkdf, hmac};
use synod_types::{Error, ErrorCode, Result};

const KEY_BYTES_MIN: usize = 32;
const KEY_BYTES_MAX: u64 = 4_096;

/// The name of the current key in a directory.
const CURRENT: &str = "key";

/// Identifies a key, and reveals nothing about it.
pub(crate) type KeyId = [u8; 8];

/// The ID of the empty key. Objects with this key count as unencrypted: everyone can read them, and damage is still detected.
pub(crate) const PUBLIC: KeyId = [0; 8];

#[derive(Clone)]
pub(crate) struct Key {
    pub(crate) id: KeyId,
    secret: hkdf::Prk,
}

impl Key {
    fn public() -> Self {
        Self { id: PUBLIC, ..Self::of(b"") }
    }

    fn of(text: &[u8]) -> Self {
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"synod backup key");
        let digest =
            aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &[b"synod backup key ID", text].concat());
        Self { id: digest.as_ref().first_chunk().copied().unwrap_or(PUBLIC), secret: salt.extract(text) }
    }

    fn read(path: &Path) -> Result<Self> {
        let mut text = Vec::new();
        let read = File::open(path).and_then(|file| file.take(KEY_BYTES_MAX + 1).read_to_end(&mut text));
        let bytes = read.map_err(|error| unreadable(path, &error))?;
        // An editor or a shell can add a line break.
        let text = text.trim_ascii();
        if text.len() < KEY_BYTES_MIN || bytes as u64 > KEY_BYTES_MAX {
            let message = format!(
                "invalid encryption key \"{}\": use {KEY_BYTES_MIN} to {KEY_BYTES_MAX} bytes, such as the output of \
                 `openssl rand -base64 32`",
                path.display()
            );
            return Err(Error::new(ErrorCode::Invalid, message));
        }
        Ok(Self::of(text))
    }

    /// Identifies the content of a pack. Without the key, it reveals nothing about it.
    pub(crate) fn digest(&self, frames: &[Vec<u8>]) -> Result<u128> {
        let derived = self.secret.expand(&[b"synod backup pack"], hmac::HMAC_SHA256).map_err(|_| no_key())?;
        let mut context = hmac::Context::with_key(&derived.into());
        frames.iter().for_each(|frame| context.update(frame));
        context.sign().as_ref().first_chunk().copied().map(u128::from_be_bytes).ok_or_else(no_key)
    }

    /// The key of the one object that starts with these bytes.
    pub(crate) fn for_object(&self, preamble: &[u8]) -> Result<aead::LessSafeKey> {
        let info = [preamble];
        let derived = self.secret.expand(&info, &aead::AES_256_GCM).map_err(|_| no_key())?;
        Ok(aead::LessSafeKey::new(derived.into()))
    }
}

fn no_key() -> Error {
    Error::new(ErrorCode::Internal, "cannot derive a key")
}

fn unreadable(path: &Path, error: &io::Error) -> Error {
    Error::new(ErrorCode::Invalid, format!("cannot read the encryption key \"{}\": {error}", path.display()))
}

/// The key for new objects, and all keys for reading.
#[derive(Clone)]
pub(crate) struct Keys {
    pub(crate) current: Key,
    others: Vec<Key>,
}

impl Keys {
    pub(crate) fn read(path: Option<&Path>) -> Result<Self> {
        let mut others = vec![Key::public()];
        let current = match path {
            None => Key::public(),
            Some(dir) if dir.is_dir() => {
                for entry in fs::read_dir(dir).map_err(|error| unreadable(dir, &error))? {
                    let entry = entry.map_err(|error| unreadable(dir, &error))?;
                    // Kubernetes keeps hidden directories there, and a Secret can have other values than keys.
                    others.extend(Key::read(&entry.path()).ok());
                }
                Key::read(&dir.join(CURRENT))?
            }
            Some(file) => Key::read(file)?,
        };
        Ok(Self { current, others })
    }

    /// Makes these keys reject objects that are not encrypted.
    pub(crate) fn require_encryption(&mut self) -> Result<()> {
        if self.current.id == PUBLIC {
            return Err(Error::new(ErrorCode::Invalid, "encryption is required, but no key was given"));
        }
        self.others.retain(|key| key.id != PUBLIC);
        Ok(())
    }

    /// The key of an object.
    pub(crate) fn find(&self, id: KeyId, object: &str) -> Result<&Key> {
        std::iter::once(&self.current).chain(&self.others).find(|key| key.id == id).ok_or_else(|| {
            if id == PUBLIC {
                let message = format!("\"{object}\" is not encrypted, but encryption is required: if it is from before the key was set, \
                     pass --require-encryption=false, or set encryption.required to false");
                return Error::new(ErrorCode::Forbidden, message);
            }
            let cause = if self.current.id == PUBLIC { "no key was given" } else { "wrong key" };
            let id = u64::from_be_bytes(id);
            let message =
                format!("{cause}: \"{object}\" is encrypted with the key {id:016x}, add that to the keys");
            Error::new(ErrorCode::Forbidden, message)
        })
    }
}
