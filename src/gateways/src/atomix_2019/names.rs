//! The names under which the primitives of clients are stored.
//!
//! A node might host only one partition. Then each partition of a map or set decides by itself which type has the name.

use synod_node::Primitive;
use synod_proto::primitive::v1::{
    Create, CreateResponse, Describe, DescribeResponse, PrimitiveReference, command, query,
};
use synod_types::{DEFAULT_APPLICATION, Error, ErrorCode, PrimitiveKind};

use super::session::Call;
use crate::atomix::names::Catalog;

impl Call {
    /// A primitive on the partition of its name, if this node hosts that one, and on the partition of the call.
    fn places(&self, kind: PrimitiveKind, name: &str) -> Result<Vec<Primitive>, Error> {
        let reference = PrimitiveReference { name: name.to_owned(), ..self.reference() };
        let home = Some(self.primitives.partition_of(name)?).filter(|home| *home != self.partition);
        let at_home = home.and_then(|home| self.open_on(home, kind, reference.clone()).ok());
        if at_home.is_some() && !kind.is_keyed() {
            return Ok(Vec::from_iter(at_home));
        }
        Ok(at_home.into_iter().chain([self.open_on(self.partition, kind, reference)?]).collect())
    }
}

impl Catalog for Call {
    type Error = Error;

    fn code(error: &Error) -> ErrorCode {
        error.code()
    }

    fn application(&self) -> &str {
        if self.name.namespace.is_empty() { DEFAULT_APPLICATION } else { &self.name.namespace }
    }

    fn partition_of(&self, name: &str) -> Result<u32, Error> {
        self.primitives.partition_of(name)
    }

    async fn exists(&self, kind: PrimitiveKind, name: &str) -> Result<bool, Error> {
        // Data on the partition of the call comes first.
        for primitive in self.places(kind, name)?.into_iter().rev() {
            let describe = Describe {
                application: self.application().to_owned(),
                name: name.to_owned(),
                ..Describe::default()
            };
            let (found, _) = primitive.read::<DescribeResponse>(query::Operation::Describe(describe)).await?;
            if !found.primitives.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn create(&self, kind: PrimitiveKind, name: &str) -> Result<(), Error> {
        for primitive in self.places(kind, name)? {
            let (application, name) = (self.application().to_owned(), name.to_owned());
            let create = Create { application, kind: kind.number(), name, options: None };
            primitive.write::<CreateResponse>(command::Operation::Create(create)).await?;
        }
        Ok(())
    }
}
