#include "common/source/http/html_links.h"

#include <ctype.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistr.h>

#include "common/base/mem.h"

#define SPACE " \t\r\n\f"

static const char *skip_while(const char *p, const char *end, const char *set)
{
	while (p < end && *p && strchr(set, *p))
		p++;
	return p;
}

static const char *skip_until(const char *p, const char *end, const char *set)
{
	while (p < end && (!*p || !strchr(set, *p)))
		p++;
	return p;
}

static bool is_word(const char *p, const char *end, const char *word)
{
	return (size_t)(end - p) == strlen(word) && strncasecmp(p, word, strlen(word)) == 0;
}

/* Where @text starts, in any case, or @end. */
static const char *find(const char *p, const char *end, const char *text)
{
	for (size_t len = strlen(text); (size_t)(end - p) >= len; p++)
		if (strncasecmp(p, text, len) == 0)
			return p;
	return end;
}

/* Returns the position of the tag's ">", or @end. */
static const char *scan_attributes(const char *p, const char *end, struct html_link *ret)
{
	for (p = skip_while(p, end, SPACE); p < end && *p != '>'; p = skip_while(p, end, SPACE)) {
		const char *name = p, *name_end = skip_until(p + 1, end, SPACE "=>");
		p = skip_while(name_end, end, SPACE);
		if (p == end || *p != '=')
			continue;
		p = skip_while(p + 1, end, SPACE);
		bool quoted = p < end && (*p == '"' || *p == '\'');
		const char *value = p + quoted;
		p = skip_until(value, end, !quoted ? SPACE ">" : *p == '"' ? "\"" : "'");
		if (!ret->href && is_word(name, name_end, "href")) {
			ret->href = skip_while(value, p, SPACE);
			ret->len = (size_t)(p - ret->href);
		}
		ret->is_next |= is_word(name, name_end, "rel") && find(value, p, "next") < p;
		p += quoted && p < end;
	}
	return p;
}

bool html_next_link(const char **cursor, const char *end, struct html_link *ret)
{
	for (const char *p = skip_until(*cursor, end, "<"); end - p > 3; p = skip_until(p, end, "<")) {
		const char *name = ++p;
		if (memcmp(name, "!--", 3) == 0)
			p = find(p, end, "-->");
		if (!isalpha((unsigned char)*name))
			continue;
		const char *name_end = skip_until(name, end, SPACE ">");
		*ret = (struct html_link){.is_base = is_word(name, name_end, "base")};
		p = scan_attributes(name_end, end, ret);
		if (is_word(name, name_end, "script"))
			p = find(p, end, "</script");
		if (p < end && ret->href && (ret->is_base || ret->is_next || is_word(name, name_end, "a"))) {
			*cursor = p;
			return true;
		}
	}
	return false;
}

/* Decodes the character reference at *@p and moves past it. 0: there is none. */
static uint32_t take_character_reference(const char **p)
{
	static const struct {
		const char *text;
		uint32_t code;
	} named[] = {{"&amp;", '&'}, {"&lt;", '<'}, {"&gt;", '>'}, {"&quot;", '"'}, {"&apos;", '\''}};
	char *end;

	for (size_t i = 0; i < LENGTH(named); i++)
		if (strncmp(*p, named[i].text, strlen(named[i].text)) == 0) {
			*p += strlen(named[i].text);
			return named[i].code;
		}
	if ((*p)[1] != '#')
		return 0;
	bool hex = (*p)[2] == 'x' || (*p)[2] == 'X';
	unsigned long code = strtoul(*p + 2 + hex, &end, hex ? 16 : 10);
	if (*end != ';' || code == 0 || code > 0x10ffff || (code >= 0xd800 && code < 0xe000))
		return 0;
	*p = end + 1;
	return (uint32_t)code;
}

static char *put_byte(char *out, uint32_t byte)
{
	static const char digits[] = "0123456789ABCDEF";

	if (byte > ' ' && byte < 0x7f) {
		*out++ = (char)byte;
		return out;
	}
	*out++ = '%';
	*out++ = digits[byte >> 4 & 15];
	*out++ = digits[byte & 15];
	return out;
}

static char *put_character(char *out, uint32_t code)
{
	uint8_t bytes[4];

	for (int i = 0, len = u8_uctomb(bytes, code, sizeof bytes); i < len; i++)
		out = put_byte(out, bytes[i]);
	return out;
}

char *html_link_reference(const struct html_link *link)
{
	size_t len = link->len;

	while (len > 0 && isspace((unsigned char)link->href[len - 1]))
		len--;
	CLEANUP(free_str) char *text = mem_strndup(link->href, len);
	char *reference = text ? mem_alloc(3 * len + 1) : NULL, *out = reference;
	if (!reference)
		return NULL;
	for (const char *p = text; *p;) {
		uint32_t code = *p == '&' ? take_character_reference(&p) : 0;
		out = code ? put_character(out, code) : put_byte(out, (unsigned char)*p++);
	}
	*out = '\0';
	return reference;
}
