"""Undoes what terminals, editors, chats and log shippers do to the characters of a text."""

import html
import re

_TERMINAL_CODE = re.compile(
    r"(?:\x1b|\^\[|#033|\\(?:u001[bB]|x1[bB]|033))\[[0-9;:]*[mK]"
    r"|\x1b(?:\[[0-?]*[@-~]|\([B0]|\][^\x07\x1b\n]*(?:\x07|\x1b\\))"
)
"""Colours, also in escaped form, and the codes for the cursor, the character set, titles and links."""
_TYPOGRAPHY = (
    dict.fromkeys([*range(0x2010, 0x2016), 0x2212], "-")
    | dict.fromkeys([0x2018, 0x2019], "'")
    | dict.fromkeys([0x201C, 0x201D, 0x201E], '"')
    | dict.fromkeys([*range(0x200B, 0x2010), 0x2060, 0xAD, 0xFEFF], "")
    | dict.fromkeys(range(0xD800, 0xE000), "\ufffd")
    | {code: chr(code - 0xFEE0) for code in range(0xFF01, 0xFF5F)}
)
"""What editors and chats make of dashes and quotes, what they add, surrogates, and the full-width forms of ASCII."""
_ODD_BLANK = re.compile(r"(?<!\d)[^\S \t\r\n]|[^\S \t\r\n](?!\d{3}\b)")
_ENTITY = re.compile(r"&(?:quot|apos|amp|lt|gt|#\d{2,5}|#x[0-9a-fA-F]{2,4});")
_CODE_POINT = re.compile(r"\\u([0-9a-fA-F]{4})")
_ESCAPED_SIGN = re.compile(r"""\\{1,7}(["'{}\[\]()=/_.|-])""")
_ESCAPED_BREAK = re.compile(r"\\r\\n|\\n(?![a-z])|\\n(?=org\.|java\.)|#012(?!\d{1,3}\b)|<br ?/?>")
"""As JSON, rsyslog and HTML write it. In `C:\\new`, there is none."""
_ESCAPED_TAB = re.compile(r"\\t(?=at )|#011(?=at )")


def remove_terminal_codes(text: str) -> str:
    return _TERMINAL_CODE.sub("", text)


def clean_text(text: str) -> str:
    """Removes colours, Markdown's emphasis and typography. Blanks that group digits stay."""
    text = remove_terminal_codes(text).replace("`", "").replace("*", "").replace("&nbsp;", " ")
    return text if text.isascii() else _ODD_BLANK.sub(" ", text.translate(_TYPOGRAPHY))


def unescape(text: str) -> str:
    """Resolves the escapes of HTML, Jira and Markdown, and those in a piece of JSON that cannot be parsed."""
    if not any(sign in text for sign in "\\&#<"):
        return text
    text = _ENTITY.sub(lambda match: html.unescape(match[0]), text)
    text = _CODE_POINT.sub(lambda match: chr(int(match[1], 16)), text)
    text = _ESCAPED_BREAK.sub("\n", _ESCAPED_TAB.sub("\t", text))
    return _ESCAPED_SIGN.sub(r"\1", text)
