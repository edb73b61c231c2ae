// The mutating admission webhook of the cluster. admission.yaml selects its objects.
//
// Usage: webhook ADDRESS CERTIFICATE KEY MIRROR
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
)

type container struct{ Image string }

// The fields of a pod, a StatefulSet, a Job and a group that the webhook reads.
type object struct {
	Spec struct {
		Containers, InitContainers []container
		Template                   *object
		CommonMetadata             *struct{}
	}
}

type fields = map[string]any

// useMirror returns the patch that puts the prefix mirror before each image below path.
func useMirror(mirror, path string, it object) (patch []fields) {
	if it.Spec.Template != nil {
		return useMirror(mirror, path+"/spec/template", *it.Spec.Template)
	}
	lists := map[string][]container{"containers": it.Spec.Containers, "initContainers": it.Spec.InitContainers}
	for name, list := range lists {
		for index, container := range list {
			if !strings.HasPrefix(container.Image, mirror) {
				at := fmt.Sprintf("%s/spec/%s/%d/image", path, name, index)
				patch = append(patch, fields{"op": "replace", "path": at, "value": mirror + container.Image})
			}
		}
	}
	return patch
}

// addTeam returns the patch with which a group meets the policy, unless it has its own commonMetadata.
func addTeam(group object) []fields {
	if group.Spec.CommonMetadata != nil {
		return nil
	}
	return []fields{{"op": "add", "path": "/spec/commonMetadata", "value": fields{"labels": fields{"team": "e2e"}}}}
}

func admit(mutate func(object) []fields) http.HandlerFunc {
	return func(writer http.ResponseWriter, request *http.Request) {
		var review struct {
			Request struct {
				UID    string
				Object object
			}
		}
		err := json.NewDecoder(request.Body).Decode(&review)
		response := fields{"uid": review.Request.UID, "allowed": true}
		if patch := mutate(review.Request.Object); err == nil && patch != nil {
			response["patchType"] = "JSONPatch"
			response["patch"], err = json.Marshal(patch)
		}
		if err != nil {
			http.Error(writer, err.Error(), http.StatusBadRequest)
			return
		}
		writer.Header().Set("Content-Type", "application/json")
		answer := fields{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}
		if err := json.NewEncoder(writer).Encode(answer); err != nil {
			log.Print(err)
		}
	}
}

func main() {
	address, certificate, key, mirror := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	http.Handle("/mirror", admit(func(it object) []fields { return useMirror(mirror, "", it) }))
	http.Handle("/team", admit(addTeam))
	log.Fatal(http.ListenAndServeTLS(address, certificate, key, nil))
}
