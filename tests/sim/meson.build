# SPDX-License-Identifier: Apache-2.0
# Whole programs in the simulator. They and their tests must share one Skein, so these tests link the
# shared libraries.
if not link_static
  subjects = []
  # The first finds its thread-local variables through descriptors, which are the default on aarch64.
  tls_dialects = {'1': ['-mtls-dialect=gnu2'], '2': ['-mtls-dialect=trad']}
  foreach version : ['1', '2']
    subjects += shared_module('subject' + version, 'subject.c', name_prefix: '',
      c_args: ['-DVERSION=' + version, '-fsemantic-interposition', '-ftls-model=global-dynamic',
        '-fno-optimize-sibling-calls'] + cc.get_supported_arguments(tls_dialects[version]),
      dependencies: skein_dep)
  endforeach
  program_test = executable('sim_program_test', 'program_test.c', include_directories: inc,
    c_args: ['-DHAS_SQLITE=' + ('sqlite' in db_clients).to_int().to_string(),
      '-DHAS_SYMBOLS=' + cc.has_header('elfutils/libdwfl.h').to_int().to_string()],
    dependencies: [skein_sim_dep, cmocka])
  test('sim/program', program_test, depends: [subjects, libskein_files],
    workdir: meson.current_build_dir(), suite: ['unit', 'unsanitized'], timeout: 120)
  test('sim/program_loop', program_test, args: 'slow', depends: [subjects, libskein_files],
    workdir: meson.current_build_dir(), suite: ['full', 'unsanitized'], timeout: 300)
  storage = shared_module('storage', 'storage.c', name_prefix: '', dependencies: skein_dep)
  test('sim/storage', executable('sim_storage_test', 'storage_test.c', include_directories: inc,
      dependencies: [skein_sim_dep, cmocka]), depends: [storage, libskein_files],
    workdir: meson.current_build_dir(), suite: ['unit', 'unsanitized'], timeout: 120)
  if have_tls and have_msg and jansson.found()
    tally = shared_module('tally', 'tally.c', name_prefix: '', dependencies: skein_dep)
    sim_service_test = executable('sim_service_test', 'service_test.c', include_directories: inc,
      dependencies: [skein_sim_dep, cmocka])
    test('sim/service', sim_service_test, depends: [tally, libskein_files],
      workdir: meson.current_build_dir(), suite: ['unit', 'unsanitized'], timeout: 300)
    test('sim/service_endless', sim_service_test, args: 'slow', depends: [tally, libskein_files],
      workdir: meson.current_build_dir(), suite: ['full', 'unsanitized'], timeout: 600)
  endif
  if have_http2 and have_cluster
    test('sim/examples', find_program('examples_test.sh'), args: meson.project_build_root(),
      depends: installable, suite: ['program', 'full', 'unsanitized'], timeout: 600)
  endif
endif
