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

for _, case in ipairs({
  { health(nil), "Progressing: waiting for the operator" },
  { health(1, "Ready True Reconciled"), "Progressing: waiting for the operator" },
  { health(2, "Ready True Reconciled", "Degraded True SharedNode"), "Healthy: Ready True Reconciled" },
  { health(2, "Ready False Rolling", "Degraded True Rolling"), "Progressing: Ready False Rolling" },
  { health(2, "Ready False GroupNotReady"), "Progressing: Ready False GroupNotReady" },
  { health(2, "Ready False PodsBlocked"), "Degraded: Ready False PodsBlocked" },
  { health(2, "Ready True Reconciled", "Degraded True StatesDiffer"), "Degraded: Degraded True StatesDiffer" },
  { health(2, "Ready False NoQuorum", "QuorumLost True NoQuorum"), "Degraded: QuorumLost True NoQuorum" },
  { health(2, "SpecRejected True InvalidSpec"), "Degraded: SpecRejected True InvalidSpec" },
  { health(2, "Ready False NotApplied", "Paused True PausedBySpec"), "Suspended: Paused True PausedBySpec" },
}) do
  assert(case[1] == case[2], ("expected %q, got %q"):format(case[2], case[1]))
end
