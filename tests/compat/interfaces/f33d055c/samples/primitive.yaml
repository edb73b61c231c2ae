# Creates three primitives. These objects are optional: clients also create primitives on first use. Clients address a
# primitive by group, application and name.
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata:
  name: users
spec:
  group: sample
  kind: Map
---
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata:
  name: hits
spec:
  group: sample
  kind: Counter
---
apiVersion: synod.dev/v1alpha1
kind: Primitive
metadata:
  name: shop-deploy
spec:
  group: sample
  kind: Lock
  # Clients of the same application share its primitives.
  application: shop
  # The name for clients, if it differs from the name of this object.
  name: deploy
  # Deleting this object also deletes the lock. The default, Retain, keeps it.
  deletionPolicy: Delete
