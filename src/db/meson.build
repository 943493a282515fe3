# SPDX-License-Identifier: Apache-2.0
redis_lib = static_library('skein_redis', 'redis/client.c', include_directories: inc)
redis = declare_dependency(link_with: redis_lib, dependencies: [net, resp])
