/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_STORAGE_RISK_H
#define ADMIN_STORAGE_RISK_H

/* Why a data directory can lose writes although every sync has succeeded. */
struct storage_risk {
    const char *message, *fix;
};

/* storage_risk_find - a static value, or NULL if no risk is known. It blocks. */
const struct storage_risk *storage_risk_find(const char *data_dir);

#endif
