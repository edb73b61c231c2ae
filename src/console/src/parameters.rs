//! The parameters in the query of a request. Each error names its parameter.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;

use synod_controller::service::GroupKey;
use synod_types::{Application, Error, ErrorCode, check_label, shortened};

/// The parameters that were not taken yet. An empty parameter is the same as a missing one.
#[derive(Debug)]
pub(crate) struct Parameters {
    given: BTreeMap<String, String>,
    /// The names that were asked for.
    known: Vec<&'static str>,
}

impl Parameters {
    pub(crate) fn parse(query: &str) -> Result<Self, Error> {
        let mut given = BTreeMap::new();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            if given.insert(name.to_string(), value.into_owned()).is_some() {
                return Err(invalid(&name, "specify it only once"));
            }
        }
        Ok(Self { given, known: Vec::new() })
    }

    pub(crate) fn text(&mut self, name: &'static str) -> Option<String> {
        self.known.push(name);
        self.given.remove(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn required(&mut self, name: &'static str) -> Result<String, Error> {
        self.text(name).ok_or_else(|| invalid(name, "it is required"))
    }

    pub(crate) fn number(
        &mut self,
        name: &'static str,
        range: RangeInclusive<u64>,
    ) -> Result<Option<u64>, Error> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            let (text, min, max) = (shortened(&text), range.start(), range.end());
            invalid(name, format!("\"{text}\" is not a whole number from {min} to {max}"))
        })
    }

    /// The name of a namespace or group.
    pub(crate) fn label(&mut self, name: &'static str) -> Result<Option<String>, Error> {
        let Some(text) = self.text(name) else { return Ok(None) };
        check_label(name, &text).map_err(|error| invalid(name, error.message()))?;
        Ok(Some(text))
    }

    /// The parameters `namespace` and `group`.
    pub(crate) fn group(&mut self) -> Result<GroupKey, Error> {
        let mut required = |name| self.label(name)?.ok_or_else(|| invalid(name, "it is required"));
        Ok((required("namespace")?, required("group")?))
    }

    pub(crate) fn application(&mut self) -> Result<Option<String>, Error> {
        let Some(text) = self.text("application") else { return Ok(None) };
        Application::new(text.as_str()).map_err(|error| invalid("application", error.message()))?;
        Ok(Some(text))
    }

    /// Fails if the request has a parameter that was not asked for.
    pub(crate) fn finish(self) -> Result<(), Error> {
        match self.given.keys().next() {
            Some(name) => Err(invalid(name, format!("it is unknown; use {}", self.known.join(", ")))),
            None => Ok(()),
        }
    }
}

pub(crate) fn invalid(name: &str, problem: impl Display) -> Error {
    Error::new(ErrorCode::Invalid, format!("invalid parameter \"{}\": {problem}", shortened(name)))
}
