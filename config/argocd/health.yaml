# Health checks for Argo CD, as a patch of its ConfigMap:
#   kubectl --namespace argocd patch configmap argocd-cm --patch-file config/argocd/health.yaml
data:
  resource.customizations.health.synod.dev_PartitionGroup: &check |
    local conditions = {}
    for _, condition in ipairs((obj.status or {}).conditions or {}) do
      if condition.observedGeneration == obj.metadata.generation then
        conditions[condition.type] = condition
      end
    end
    local function isTrue(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end
    local function result(status, name)
      return {status = status, message = conditions[name].message}
    end
    -- A pause hides the verdict.
    if isTrue("Paused") then
      if isTrue("SpecRejected") then return result("Degraded", "SpecRejected") end
      if isTrue("QuorumLost") then return result("Degraded", "QuorumLost") end
    end
    if isTrue("Degraded") and conditions.Degraded.reason == "StatesDiffer" then return result("Degraded", "Degraded") end
    if isTrue("Paused") then return result("Suspended", "Paused") end
    if isTrue("Stalled") then return result("Degraded", "Stalled") end
    if isTrue("Reconciling") then return result("Progressing", "Reconciling") end
    if isTrue("Hibernated") then return result("Suspended", "Hibernated") end
    if isTrue("Ready") then return result("Healthy", "Ready") end
    return {status = "Progressing", message = "waiting for the operator"}
  resource.customizations.health.synod.dev_Primitive: *check
  resource.customizations.health.synod.dev_GroupClient: *check
