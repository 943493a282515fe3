# SPDX-License-Identifier: Apache-2.0
telemetry_lib = static_library('skein_telemetry', 'host_metrics.c', 'otlp_encode.c', 'otlp_env.c',
  'http_main.c', 'otlp_pause.c', 'otlp_send.c', 'telemetry.c', include_directories: inc)
telemetry = declare_dependency(link_with: telemetry_lib, dependencies: http)
libskein_parts += telemetry_lib
