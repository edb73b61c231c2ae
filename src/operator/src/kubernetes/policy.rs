//! The admission policy that lets users declare only the permissions that they have. It is installed with the definitions.

use k8s_openapi::api::admissionregistration::v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use kube::{Api, Client};

use crate::kubernetes::apply::api_message;

/// Name of the policy and of its binding.
const NAME: &str = "groupclients.synod.dev";

/// Checks that the policy exists.
///
/// # Errors
/// The problem, with the fix.
pub(crate) async fn check(client: &Client) -> Result<(), String> {
    let found = async {
        Api::<ValidatingAdmissionPolicy>::all(client.clone()).get_metadata(NAME).await?;
        Api::<ValidatingAdmissionPolicyBinding>::all(client.clone()).get_metadata(NAME).await
    };
    found.await.map(drop).map_err(|error| {
        format!(
            "the operator issues no new permissions without the ValidatingAdmissionPolicy \"{NAME}\" and its binding: review \
             the GroupClients, then apply the CRDs and the roles of this version of Synod ({})",
            api_message(&error)
        )
    })
}
