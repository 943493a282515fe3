# SPDX-License-Identifier: Apache-2.0
config_json = get_option('json').allowed() ? libs['jansson'] : not_found
config_yaml = libs['libfyaml']
config_args = (config_json.found() ? ['-DHAVE_JANSSON'] : []) + (config_yaml.found() ? ['-DHAVE_LIBFYAML'] : [])

config_lib = static_library('skein_config', 'arguments.c', 'change.c', 'config.c', 'document.c',
  'document_load.c', 'document_write.c', 'file.c', 'help.c', 'json.c', 'origin.c', 'problem.c', 'variables.c', 'toml.c',
  'program.c', 'toml_scalar.c', 'toml_string.c', 'yaml.c',
  c_args: config_args, include_directories: inc, dependencies: [config_json, config_yaml])
# Option tables need no parser, so a layer that only declares its options does without them.
config_value_lib = static_library('skein_config_value', 'rows.c', 'value.c', 'value_list.c',
  include_directories: inc)
config = declare_dependency(link_with: [config_lib, config_value_lib], include_directories: inc,
  dependencies: [net, core, obs, config_json, config_yaml])
libskein_parts += [config_lib, config_value_lib]
libskein_deps += [config_json, config_yaml]
