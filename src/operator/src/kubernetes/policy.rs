//! The admission policies that check the author of an object against the permissions for data. They are installed with the definitions.

use k8s_openapi::api::admissionregistration::v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use kube::{Api, Client, Resource};

use crate::kubernetes::apply::api_message;

/// Checks that the policy for a custom resource exists. It and its binding have the name of the definition.
///
/// # Errors
/// The problem, with the fix.
pub(crate) async fn check<K: Resource<DynamicType = ()>>(client: &Client) -> Result<(), String> {
    let name = format!("{}.{}", K::plural(&()), K::group(&()));
    let found = async {
        Api::<ValidatingAdmissionPolicy>::all(client.clone()).get_metadata(&name).await?;
        Api::<ValidatingAdmissionPolicyBinding>::all(client.clone()).get_metadata(&name).await
    };
    found.await.map(drop).map_err(|error| {
        format!(
            "the operator does not apply this change without the ValidatingAdmissionPolicy \"{name}\" and its binding: review \
             the {}s, then apply the CRDs and the roles of this version of Synod ({})",
            K::kind(&()),
            api_message(&error)
        )
    })
}
