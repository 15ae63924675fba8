#!/usr/bin/env bash
# machine.sh NUMBER: one machine of the cluster, with containerd, the kubelet and kube-proxy.
# cluster.py starts it in network, mount and UTS namespaces of its own.

set -euo pipefail
NAME=machine-$1
ADDRESS=10.99.0.1$1
OWN=$CLUSTER_DIR/$NAME
CGROUP=/${CLUSTER_DIR##*/}/$NAME

hostname "$NAME"
mkdir -p "$OWN"/{lib,log,cni,sysctl}
mount --bind "$OWN/lib" /var/lib
mount --bind "$OWN/log" /var/log
mount -t tmpfs tmpfs /run

# The kubelet sets these for the whole kernel unless it finds them so. It gets files to look at instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    path=${setting%=*}
    [[ -e /proc/sys/$path ]] || continue
    printf '%s\n' "${setting#*=}" >"$OWN/sysctl/${path##*/}"
    mount --bind "$OWN/sysctl/${path##*/}" "/proc/sys/$path"
done
mount --make-rshared /

for hierarchy in /sys/fs/cgroup/*/; do
    mkdir -p "$hierarchy$CGROUP"
done
# A new cpuset has no CPUs and no memory.
for file in cpuset.cpus cpuset.mems; do
    for group in "${CGROUP%/*}" "$CGROUP"; do
        cat "/sys/fs/cgroup/cpuset/$file" >"/sys/fs/cgroup/cpuset$group/$file"
    done
done

# Every registry that the manual names is the cluster's own.
for registry in localhost:5001 registry.example docker.io; do
    mkdir -p "$OWN/registries/$registry"
    printf 'server = "%s"\n[host."%s"]\n' http://10.99.0.1:5001{,} >"$OWN/registries/$registry/hosts.toml"
done

# The bridge enforces no NetworkPolicy.
cat >"$OWN/cni/10-pods.conflist" <<JSON
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.244.$1.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}
}]}
JSON

cat >"$OWN/containerd.toml" <<TOML
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[grpc]
  address = "$OWN/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost:5001/pause:1"
  disable_apparmor = true
  restrict_oom_score_adj = true
  cni = {bin_dir = "/usr/lib/cni", conf_dir = "$OWN/cni"}
  registry = {config_path = "$OWN/registries"}
TOML

printf 'nameserver 10.99.0.1\n' >"$OWN/resolv.conf"
cat >"$OWN/kubelet.yaml" <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $ADDRESS
authentication: {anonymous: {enabled: false}, webhook: {enabled: false}, x509: {clientCAFile: $CLUSTER_DIR/ca.crt}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupRoot: $CGROUP
clusterDNS: [10.99.0.1]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix://$OWN/containerd.sock
evictionHard: {memory.available: 1%, nodefs.available: 1%, imagefs.available: 1%, nodefs.inodesFree: 1%}
failCgroupV1: false
failSwapOn: false
imageGCHighThresholdPercent: 100
resolvConf: $OWN/resolv.conf
volumePluginDir: $OWN/volume-plugins
YAML

# The zeros keep it from changing the kernel's settings for connection tracking.
cat >"$OWN/proxy.yaml" <<YAML
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: $CLUSTER_DIR/admin.conf}
clusterCIDR: 10.244.0.0/16
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
mode: iptables
YAML

containerd --config "$OWN/containerd.toml" &>"$CLUSTER_DIR/log/$NAME-containerd" &
until [[ -S $OWN/containerd.sock ]]; do
    kill -0 "$!"
    sleep 0.2
done
kube-proxy --config "$OWN/proxy.yaml" &>"$CLUSTER_DIR/log/$NAME-proxy" &
exec kubelet --config "$OWN/kubelet.yaml" --kubeconfig "$CLUSTER_DIR/$NAME.conf" --node-ip "$ADDRESS" \
    --node-labels "topology.kubernetes.io/zone=zone-$1"
