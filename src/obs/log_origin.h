/* SPDX-License-Identifier: Apache-2.0 */
#ifndef OBS_LOG_ORIGIN_H
#define OBS_LOG_ORIGIN_H

/* log_module_in_progress - within a sink's `write`, the pointer that was passed as the line's
 * module. Its address tells the simulator whether Skein or the program has logged the line. */
const char *log_module_in_progress(void);

#endif
