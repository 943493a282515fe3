# SPDX-License-Identifier: Apache-2.0
# Only the program and the simulator ship, so this is no part of the installed libraries.
shipping_lib = static_library('skein_shipping',
  'place.c', 'sha256.c', 'layout.c', 'inventory.c', 'periods.c', 'choice.c', 'expiry.c',
  'chain.c', 'maintenance.c', 'owner.c', 'shipper.c',
  include_directories: inc)
shipping = declare_dependency(link_with: shipping_lib, dependencies: history)

if build_tests
  test('shipping/layout', executable('shipping_layout_test', 'layout_test.c', dependencies: [shipping, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('shipping/inventory', executable('shipping_inventory_test', 'inventory_test.c', dependencies: [shipping, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('shipping/owner', executable('shipping_owner_test', 'owner_test.c', dependencies: [shipping, cmocka]),
    suite: 'unit', protocol: 'exitcode')
  test('shipping/maintenance',
    executable('shipping_maintenance_test', 'maintenance_test.c', dependencies: [shipping, cmocka]),
    suite: 'unit', protocol: 'exitcode')
endif
