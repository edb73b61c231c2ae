// Package pod has the locations that a client uses in a Kubernetes pod. They are variables, so that tests can set up a
// pod of their own.
package pod

var (
	// Directory has the files of the ServiceAccount: namespace, token and ca.crt of the API server.
	Directory = "/var/run/secrets/kubernetes.io/serviceaccount"
	// TokenFile has the token with the audience synod.dev.
	TokenFile = "/var/run/secrets/synod.dev/token"
	// DialAddress returns the host and port to which the client connects for a controller.
	DialAddress = func(controller string) string { return controller }
)
