# SPDX-License-Identifier: Apache-2.0
# One folder and one static library for each topic.
subdir('gossip')
subdir('gossip/node')
subdir('failure')
subdir('partition')
subdir('history')
subdir('shipping')
subdir('admin')
subdir('recovery')
