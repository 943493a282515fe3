# SPDX-License-Identifier: Apache-2.0
# In the order of src/LAYERS.
subdir('base')
subdir('raft')
subdir('obs')
subdir('core')
subdir('disk')
subdir('net')
subdir('config')
subdir('table')
subdir('resp')
subdir('compress')
subdir('http')
subdir('msg')
if not libraries_only
  subdir('rpc')
  subdir('telemetry')
endif
subdir('db')
subdir('peer')
subdir('replica')
if not libraries_only
  subdir('cluster')
  subdir('node')
endif
