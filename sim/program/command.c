/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/program/command.h"

#include <ctype.h>

bool
sim_command_init(struct sim_command *command, const char *line)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    *command = (struct sim_command){.text = mem_alloc(strlen(line) + 1)};
    mem_arena_set_current(arena);
    char *out = command->text, quote = 0;
    while (*(line += strspn(line, " \t\n"))) {
        *(char **)sim_array_push(&command->words, sizeof(char *)) = out;
        for (; *line && (quote || !strchr(" \t\n", *line)); line++) {
            if (*line == '\\' && quote != '\'' && line[1])
                *out++ = *++line;
            else if (*line == quote)
                quote = 0;
            else if (!quote && (*line == '\'' || *line == '"'))
                quote = *line;
            else
                *out++ = *line;
        }
        *out++ = '\0';
    }
    (void)sim_array_push(&command->words, sizeof(char *));
    command->words.count--;
    return quote == 0;
}

void
sim_command_deinit(struct sim_command *command)
{
    mem_free(command->text);
    sim_array_deinit(&command->words);
    command->text = NULL;
}

static bool
is_assignment(const char *word)
{
    size_t bytes = 0;
    while (isalnum((unsigned char)word[bytes]) || word[bytes] == '_')
        bytes++;
    return bytes > 0 && word[bytes] == '=';
}

char **
sim_command_argv(const struct sim_command *command)
{
    char **word = command->words.items;
    while (*word && is_assignment(*word))
        word++;
    return word;
}
