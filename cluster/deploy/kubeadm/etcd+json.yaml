# Makes kubeadm run Racos in the place of etcd: see docs/kubernetes.md. Put in your image's name.
- {op: replace, path: /spec/containers/0/image, value: "racos:latest"}
- {op: replace, path: /spec/containers/0/command/0, value: racos-etcd}
# kubeadm gives keys and data directory to root alone; the image has another user.
- {op: add, path: /spec/containers/0/securityContext, value: {runAsUser: 0, runAsGroup: 0}}
