# SPDX-License-Identifier: Apache-2.0
zlib = libs['zlib']
compress_lib = static_library('skein_compress', 'flate.c',
  c_args: zlib.found() ? ['-DHAVE_ZLIB'] : [], include_directories: inc, dependencies: zlib)
compress = declare_dependency(link_with: compress_lib, dependencies: [base, zlib])
libskein_parts += compress_lib
libskein_deps += zlib
