/* SPDX-License-Identifier: Apache-2.0 */
/* Shell completion, generated from the option tables of all commands. */
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/flags.h"

#define LOWER "abcdefghijklmnopqrstuvwxyz"

static const struct flags_command completion_command = {
    .name = "completion",
    .usage = "bash|zsh|fish",
    .summary = "print a completion script for bash, zsh or fish",
    .details = "bash, zsh:  eval \"$(skein completion bash)\" in ~/.bashrc or ~/.zshrc\n"
               "fish:       skein completion fish > ~/.config/fish/completions/skein.fish",
    .argument_min = 1,
    .argument_max = 1,
};

/* Actions stand at the start of the usage line (new|show), or of the entries of a list in the
 * details. */
static void
print_actions(const struct flags_command *command)
{
    for (const char *at = command->usage; *at && strchr(LOWER "|", *at); at++)
        putchar(*at == '|' ? ' ' : *at);
    if (strncmp(command->usage, "ACTION", 6) != 0 && !strstr(command->usage, "MODE"))
        return;
    for (const char *line = command->details; line && *line;) {
        line += strspn(line, " \n");
        size_t bytes = strcspn(line, "\n");
        bool is_entry = memmem(line, bytes, "  ", 2) != NULL;
        for (const char *at = line; is_entry && strspn(at, LOWER) > 0; at += 2) {
            size_t word = strspn(at, LOWER);
            printf("%.*s ", (int)word, at);
            at += word;
            is_entry = strncmp(at, ", ", 2) == 0;
        }
        line += bytes;
    }
}

/* The values that an option is known to take. */
static void
print_values(const struct flags_command *command, const struct flags_row *row)
{
    for (size_t i = 0; row->parse == skein_option_preset && i < command->schema.preset_count; i++)
        printf("%s ", command->schema.presets[i].name);
}

static void
print_name(const struct flags_command *command)
{
    printf("%s ", command->name);
}

static void
print_bash(const struct flags_command *command)
{
    printf("    %s)\n        actions='", command->name);
    print_actions(command);
    printf("'\n        flags='--help");
    for (size_t i = 0; i < command->row_count; i++)
        printf(" --%s", command->rows[i].name);
    printf("'\n        case $previous in\n");
    for (size_t i = 0; i < command->row_count; i++) {
        if (!command->rows[i].value)
            continue;
        printf("        --%s) flags='' actions='' values='", command->rows[i].name);
        print_values(command, &command->rows[i]);
        printf("' ;;\n");
    }
    printf("        esac ;;\n");
}

/* Where nothing is offered, `-o default` completes file names. */
static void
print_bash_script(void)
{
    printf("if [ -n \"${ZSH_VERSION-}\" ]; then\n"
           "    whence compdef >/dev/null || { autoload -Uz compinit && compinit; }\n"
           "    autoload -Uz bashcompinit && bashcompinit\n"
           "fi\n"
           "_skein() {\n"
           "    local word=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD-1]}\n"
           "    local actions='' flags='' values=''\n"
           "    case ${COMP_WORDS[1]} in\n");
    commands_describe(print_bash);
    printf("    esac\n    if [ \"$COMP_CWORD\" -eq 1 ]; then\n        values='");
    commands_describe(print_name);
    printf("'\n"
           "    elif [[ $word == -* ]]; then\n"
           "        values=$flags\n"
           "    elif [ \"$COMP_CWORD\" -eq 2 ]; then\n"
           "        values=$actions\n"
           "    fi\n"
           "    COMPREPLY=($(compgen -W \"$values\" -- \"$word\"))\n"
           "}\n"
           "complete -o default -F _skein skein\n");
}

static void
print_fish_description(const char *help)
{
    const char *end = strstr(help, ". ");
    printf(" -d '");
    for (const char *at = help; *at && at != end; at++)
        printf("%s%c", *at == '\'' || *at == '\\' ? "\\" : "", *at);
    printf("'\n");
}

static void
print_fish(const struct flags_command *command)
{
    printf("complete -c skein -f -n __fish_use_subcommand -a %s", command->name);
    print_fish_description(command->summary);
    printf("complete -c skein -n '__fish_seen_subcommand_from %s' -a '", command->name);
    print_actions(command);
    printf("'\n");
    for (size_t i = 0; i < command->row_count; i++) {
        const struct flags_row *row = &command->rows[i];
        printf("complete -c skein -n '__fish_seen_subcommand_from %s' -l %s", command->name,
               row->name);
        if (row->value) {
            printf(" -r -a '");
            print_values(command, row);
            printf("'");
        }
        print_fish_description(row->help);
    }
}

int
cmd_completion(int argc, char **argv)
{
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&completion_command, argc - 1, argv + 1, NULL, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (strcmp(arguments[0], "fish") == 0) {
        commands_describe(print_fish);
    } else if (strcmp(arguments[0], "bash") == 0 || strcmp(arguments[0], "zsh") == 0) {
        print_bash_script();
    } else {
        fprintf(stderr, "skein completion: the shell is bash, zsh or fish\n");
        return FLAGS_EXIT_USAGE;
    }
    return 0;
}
