# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: skein
description: A replicated, linearizable, Redis-compatible store, or skein-etcd
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.27.0-0"
