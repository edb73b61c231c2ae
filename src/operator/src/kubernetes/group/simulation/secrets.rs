//! A model of the Secrets of a group, with real certificates.

use crate::kubernetes::certificates::{CaBundle, CertificateAuthority, Source, Subject, TlsCredentials};
use crate::kubernetes::group::apply::certificates::next_content;

#[derive(Clone)]
struct Secret {
    credentials: TlsCredentials,
    since: i64,
    /// The certificate of the CA that has signed it.
    issuer: String,
}

#[derive(Default)]
pub(super) struct Secrets {
    ca: Option<CertificateAuthority>,
    operator: Option<Secret>,
    replicas: Option<Secret>,
    /// The version of `replicas` that the pods have.
    mounted: Option<Secret>,
}

struct Anyone;

impl Subject for Anyone {
    fn dns(&self) -> Vec<String> {
        vec!["anyone".to_owned()]
    }

    fn uris(&self) -> Vec<String> {
        Vec::new()
    }

    fn missing(&self, _: &dyn Fn(&str) -> bool, _: &[&str]) -> Vec<String> {
        Vec::new()
    }
}

impl Secrets {
    pub(super) fn delete(&mut self, number: usize) -> &'static str {
        match number {
            0 => self.ca.take().map_or("", |_| "delete the CA"),
            1 => self.operator.take().map_or("", |_| "delete the Secret of the operator"),
            _ => self.replicas.take().map_or("", |_| "delete the Secret of the replicas"),
        }
    }

    /// What the kubelets do.
    pub(super) fn mount(&mut self) {
        self.mounted = self.replicas.clone().or(self.mounted.take());
    }

    /// Follows `certificates::reconcile`. Returns whether the operator and the pods trust each other.
    pub(super) fn reconcile(&mut self, now: i64) -> bool {
        let ca = self.ca.get_or_insert_with(|| CertificateAuthority::generate("g", now).unwrap());
        let (source, mut in_use) = (Source::Issued(ca.clone()), CaBundle::default());
        for slot in [&mut self.operator, &mut self.replicas] {
            let current = (slot.as_ref().map(|it| &it.credentials), slot.as_ref().map_or(0, |it| it.since));
            if let Some((credentials, since)) = next_content(&source, current, &Anyone, &in_use, now).unwrap()
            {
                let kept = slot.take().filter(|it| it.credentials.certificate == credentials.certificate);
                let issuer = kept.map_or_else(|| ca.certificate.clone(), |it| it.issuer);
                *slot = Some(Secret { credentials, since, issuer });
            }
            in_use = CaBundle::of(&slot.as_ref().unwrap().credentials.ca);
        }
        let trusts = |verifier: &Option<Secret>, peer: &Option<Secret>| {
            let both = verifier.as_ref().zip(peer.as_ref());
            both.is_some_and(|(it, peer)| {
                CaBundle::of(&it.credentials.ca).contains(&CaBundle::of(&peer.issuer))
            })
        };
        trusts(&self.mounted, &self.operator) && trusts(&self.replicas, &self.mounted)
    }
}
