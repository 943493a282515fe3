# SPDX-License-Identifier: Apache-2.0
# In the order of src/LAYERS.
subdir('base')
subdir('raft')
subdir('obs')
subdir('core')
subdir('disk')
subdir('net')
subdir('store')
subdir('resp')
subdir('msg')
subdir('db')
subdir('replica')
subdir('kv')
