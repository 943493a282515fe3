# SPDX-License-Identifier: Apache-2.0
# tests/cpp builds this example, because the library's own build needs no C++ compiler.
install_data('shop.cc', 'shop.proto', 'simulate.cc',
  install_dir: get_option('datadir') / 'doc/skein/examples/cpp')
