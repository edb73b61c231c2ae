# Primitives that are to exist before anyone connects. Programs find them by group, application and name; what they
# create on their own needs no such object.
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
  # Programs that share an application share its primitives.
  application: shop
  # The name that programs use, where it differs from the name of this object.
  name: deploy
  # Deleting this object deletes the lock. The default, Retain, would leave it.
  deletionPolicy: Delete
