# SPDX-License-Identifier: Apache-2.0
# Keys and TLS. Without the feature the functions still link, and fail with -EOPNOTSUPP.
gnutls = dependency('gnutls', version: '>=3.7.3', required: get_option('tls'))
have_tls = gnutls.found()
tls_sources = files('../identity/public_key.c')
if have_tls
  tls_sources += files('../identity/key.c')
else
  tls_sources += files('disabled.c')
endif
tls_lib = static_library('skein_tls', tls_sources, include_directories: inc, dependencies: gnutls)
tls = declare_dependency(link_with: tls_lib, dependencies: [net, gnutls])
libskein_parts += tls_lib
