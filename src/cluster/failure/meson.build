# SPDX-License-Identifier: Apache-2.0
failure_lib = static_library('skein_failure', 'detector.c', include_directories: inc)
failure = declare_dependency(link_with: failure_lib, dependencies: replica)
libskein_parts += failure_lib
