apiVersion: v2
name: coordd
description: Distributed locks with fencing tokens, leases, elections and unique IDs on Raft
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.27.0-0"
home: https://github.com/coordd/coordd
sources: [https://github.com/coordd/coordd]
keywords: [lock, lease, leader-election, raft]
