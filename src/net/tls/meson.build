# SPDX-License-Identifier: Apache-2.0
# Keys and TLS. Without the feature the functions still link, and fail with -EOPNOTSUPP.
gnutls = libs['gnutls']
have_tls = gnutls.found()
tls_sources = files('../identity/public_key.c', 'failure.c', 'watch.c')
if have_tls
  tls_sources += files('../identity/key.c', 'changes.c', 'context.c', 'credentials.c', 'expiry.c', 'explain.c', 'file_form.c',
    'handshake.c', 'names.c', 'self_signed.c', 'session.c', 'simulated.c', 'steady.c', 'stream.c', 'ticket.c', 'verify.c')
  libskein_deps += gnutls
else
  tls_sources += files('disabled.c')
endif
tls_lib = static_library('skein_tls', tls_sources, include_directories: inc, dependencies: gnutls)
tls = declare_dependency(link_with: tls_lib, dependencies: [net, gnutls])
libskein_parts += tls_lib

if build_tests and have_tls
  make_certificates = executable('make_certificates',
    meson.project_source_root() / 'tests/support/make_certificates.c',
    dependencies: [tls_fixture, tls])
  test('tls/verify', executable('tls_verify_test', 'verify_test.c',
      dependencies: [tls_fixture, tls_pair, tls, cmocka]), suite: 'unit', protocol: 'exitcode', timeout: 120)
endif
