-- Tests the health check for Argo CD. The argument is config/argocd/health.yaml.

local source = assert(io.open(arg[1])):read("a"):match("&check |\n(.-)\n  resource%.")

-- Each condition is "TYPE STATUS REASON". As in Argo CD, the script has only the base functions.
local function health(observed, ...)
  local conditions = {}
  for index, text in ipairs({ ... }) do
    local type, status, reason = text:match("(%S+) (%S+) (%S+)")
    conditions[index] = { type = type, status = status, reason = reason, message = text, observedGeneration = observed }
  end
  local obj = { metadata = { generation = 2 }, status = observed and { conditions = conditions } }
  local result = assert(load(source, "health", "t", { obj = obj, ipairs = ipairs }))()
  return result.status .. ": " .. result.message
end

-- The health of an object with this verdict.
local function of(verdict, reason, ...)
  local function condition(type) return type .. (type == verdict and " True " or " False ") .. reason end
  return health(2, condition("Ready"), condition("Reconciling"), condition("Stalled"), ...)
end

for _, case in ipairs({
  { of("Ready", "Reconciled", "Degraded True SharedZone"), "Healthy: Ready True Reconciled" },
  { of("Ready", "Reconciled", "Degraded True StatesDiffer"), "Degraded: Degraded True StatesDiffer" },
  { of("Ready", "Reconciled", "Paused True PausedBySpec"), "Suspended: Paused True PausedBySpec" },
  { of("Ready", "Hibernated", "Hibernated True Hibernated"), "Suspended: Hibernated True Hibernated" },
  { of("Reconciling", "Resuming", "Hibernated False Resuming"), "Progressing: Reconciling True Resuming" },
  { of("Reconciling", "Moving"), "Progressing: Reconciling True Moving" },
  { of("Reconciling", "PodsBlocked"), "Progressing: Reconciling True PodsBlocked" },
  { of("Reconciling", "NoQuorum", "QuorumLost True NoQuorum"), "Progressing: Reconciling True NoQuorum" },
  { of("Stalled", "Applying"), "Degraded: Stalled True Applying" },
  { of("Stalled", "NotApplied", "Paused True PausedBySpec"), "Suspended: Paused True PausedBySpec" },
  { of("Stalled", "NoQuorum", "Paused True PausedBySpec", "QuorumLost True NoQuorum"), "Degraded: QuorumLost True NoQuorum" },
  { health(2, "SpecRejected True InvalidSpec", "Stalled True InvalidSpec"), "Degraded: Stalled True InvalidSpec" },
  { health(1, "Stalled True InvalidSpec"), "Progressing: waiting for the operator" },
  { health(nil), "Progressing: waiting for the operator" },
  { health(1, "Ready True Reconciled"), "Progressing: waiting for the operator" },
  { of("Stalled", "InvalidSpec", "Paused True PausedBySpec", "SpecRejected True InvalidSpec"), "Degraded: SpecRejected True InvalidSpec" },
}) do
  assert(case[1] == case[2], ("expected %q, got %q"):format(case[2], case[1]))
end
